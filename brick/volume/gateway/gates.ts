import { mirrorOf } from "../../cluster/records/mirrors.ts";
import { hasUsedPercent, projectOf, quotaPercents } from "../../cluster/records/projects.ts";
import type { VolumeFault } from "../volume.ts";
import { waitTexts } from "../wait-texts.ts";
import type { Arrival } from "./arrival.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { CrossShardWrites } from "./cross-shard-writes.ts";
import { Operation, type Origin, type Range, tooMany } from "./operation.ts";
import type { Access } from "./unit-check.ts";

/**
 * Many things can hold a command at its gateway, and safety rests on their order. So each is a
 * gate, and reads and writes pass the same gates in this order:
 *
 *     arrival   limit, bounds, quota
 *     start     queue, host, order, confirmation, range lock, handoffs, lease, crossing, refusal
 *               (the command does its work)
 *     answer    mirror, answer's lease, snapshot
 *
 * A command knows the gate that holds it, so a slow one says what it waits for. An open gate
 * allocates nothing. A round (write-rounds.ts) is no gate: its writes are sent at once, and wait in
 * the logs, which a slow command names.
 */

/** Lets a command pass or refuses it, at once. */
interface Check<Command> {
  refusal(command: Command): VolumeFault | null;
}

interface Wait<Command> {
  holds(command: Command): boolean;
  /** Calls `pass`, perhaps at once, or fails the command. A late `pass` is ignored. */
  wait(command: Command, pass: () => void): void;
}

/** A gate that can hold a command in flight. */
interface Gate extends Wait<GatedOperation> {
  /** The words after "a slow write waits for". */
  waitsFor(command: GatedOperation): string;
}

// Arrival. The command has no deadline, lock or buffer yet, so it holds up nothing.

/** The throttle reports slow commands itself, because they are not yet in flight. */
const limit: Wait<Arrival> = {
  holds: ({ attached, origin }) => attached.throttle.appliesTo(origin.task),
  wait: (arrival, pass) =>
    arrival.attached.throttle.wait(arrival.origin.task!, arrival.movedBytes(), (fault) =>
      fault === null ? pass() : arrival.fail(fault),
    ),
};

const bounds: Check<Arrival> = { refusal: (arrival) => arrival.boundsFault() };

/** Overwrites are refused too, because they take space under a snapshot. */
const quota: Check<Arrival> = {
  refusal({ attached, origin, takesSpace }) {
    if (!takesSpace || !origin.task?.nexus) return null;
    const project = projectOf(attached.state(), attached.record);
    if (!hasUsedPercent(project, quotaPercents.full)) return null;
    attached.platform.trace("quota.refused", { volume: attached.record.name });
    const { task, portal = null } = origin;
    return attached.refusalNow({ task, portal }, "write") ?? { code: "no_space" };
  },
};

// Start.

const queue: Check<GatedOperation> = {
  refusal: (command) => (command.attached.commands.admit(command) ? null : tooMany),
};

/** Only a change is worth asking the kernel whether its host has closed the connection. */
const host: Check<GatedOperation> = {
  refusal(command) {
    const { task, access } = command;
    if (task === null) return null;
    if (access === "read" ? task.cancelled : task.isAbandoned()) return { code: "cancelled" };
    task.inFlight = command;
    return null;
  },
};

/** Requests all range locks at once. Each waits only for earlier commands, so none deadlocks. */
const order: Check<GatedOperation> = {
  refusal: (command) => (command.requestLocks() ? null : tooMany),
};

/**
 * Asks the portal whether the host still waits for a delayed change. It follows `order`, so that
 * whatever the host sends after a timeout is ordered after this change.
 */
const confirmation: Gate = {
  holds: ({ confirm }) => confirm !== undefined,
  wait: (command, pass) =>
    command.confirm!((fault) => (fault === null ? pass() : command.fail(fault))),
  waitsFor: ({ portal }) => `the portal on brick ${portal?.brick} to confirm it`,
};

const rangeLock: Gate = {
  holds: ({ locksMissing }) => locksMissing > 0,
  wait(command, pass) {
    command.onLocked = pass;
  },
  waitsFor: (command) => command.lockWait(),
};

/** An earlier gateway may have left a write across two shards half done. */
const handoffs: Gate = {
  holds: ({ crossShardWrites, ranges }) => !crossShardWrites.isClear(ranges),
  wait: ({ crossShardWrites, ranges }, pass) => crossShardWrites.whenClear(ranges, pass),
  waitsFor: ({ crossShardWrites, ranges }) => crossShardWrites.waitOf(ranges),
};

const lease: Gate = {
  holds: ({ attached }) => !attached.leaseValid(),
  wait: ({ attached }, pass) => attached.commands.whenLeased(pass),
  waitsFor: () => waitTexts.lease,
};

/** No snapshot may contain half of a write across two shards, so the two take turns. */
const crossing: Gate = {
  holds: ({ crossShardWrites, ranges }) => crossShardWrites.isCrossing(ranges[0]!),
  wait(command, pass) {
    const { hold } = command.attached;
    hold.cross(() => {
      if (command.gate !== crossing) return hold.endCrossing();
      command.isCrossing = true;
      pass();
    });
  },
  waitsFor: () => waitTexts.snapshot,
};

/** Reservations, aborts and portal outages. It is last, so nothing can change before the work. */
const refusal: Check<GatedOperation> = {
  refusal: (command) => command.attached.refusalNow(command, command.access),
};

// Answer.

const mirror: Gate = {
  holds: (command) => command.awaitsMirror(),
  wait: (command, pass) => command.waitForMirror(pass),
  waitsFor: ({ attached }) => mirrorWait(attached),
};

const answerLease: Gate = {
  ...lease,
  holds: (command) => command.answerNeedsLease() && lease.holds(command),
};

/** No host may learn of a write while the shards start a snapshot (answer-hold.ts). */
const snapshot: Gate = {
  holds: (command) => command.attached.hold.isHolding && command.tellsOfWrite(),
  wait: ({ attached }, pass) => attached.hold.answer(pass),
  waitsFor: () => waitTexts.snapshot,
};

const arrivalGates = [limit, bounds, quota];
const startGates = [
  queue,
  host,
  order,
  confirmation,
  rangeLock,
  handoffs,
  lease,
  crossing,
  refusal,
];
const answerGates = [mirror, answerLease, snapshot];

/** `hasWaited` is true if the caller has already taken the command through the limit. */
export function passArrivalGates(arrival: Arrival, hasWaited: boolean): void {
  passFrom(arrivalGates, hasWaited ? arrivalGates.indexOf(limit) + 1 : 0, arrival);
}

export function passStartGates(command: GatedOperation): void {
  passFrom(startGates, 0, command);
}

/** The answer leaves only while all these gates are open, so each wait begins them again. */
export function passAnswerGates(command: GatedOperation): void {
  for (const gate of answerGates) {
    if (!gate.holds(command)) continue;
    holdAt(gate, command, () => passAnswerGates(command));
    return;
  }
  command.deliver();
}

interface Passing<Command> {
  gate: Wait<Command> | null;
  fail(fault: VolumeFault): void;
  begin(): void;
}

function passFrom<Command extends Passing<Command>>(
  gates: readonly (Check<Command> | Wait<Command>)[],
  first: number,
  command: Command,
): void {
  for (let at = first; at < gates.length; at += 1) {
    const gate = gates[at]!;
    if ("refusal" in gate) {
      const fault = gate.refusal(command);
      if (fault === null) continue;
      command.fail(fault);
    } else if (gate.holds(command)) holdAt(gate, command, passAfter(gates, at, command));
    else continue;
    return;
  }
  command.begin();
}

/** A closure in the loop of `passFrom` would cost an allocation at every gate. */
function passAfter<Command extends Passing<Command>>(
  gates: readonly (Check<Command> | Wait<Command>)[],
  at: number,
  command: Command,
): () => void {
  return () => passFrom(gates, at + 1, command);
}

function holdAt<Command extends Passing<Command>>(
  gate: Wait<Command>,
  command: Command,
  next: () => void,
): void {
  command.gate = gate;
  gate.wait(command, () => {
    // A command that has failed meanwhile has left the gate.
    if (command.gate !== gate) return;
    command.gate = null;
    next();
  });
}

/** What the gates need of a read or a change. */
export abstract class GatedOperation extends Operation {
  readonly attached: AttachedVolume;
  readonly crossShardWrites: CrossShardWrites;
  readonly confirm: Origin["confirm"];
  /** The gate that holds the command now. */
  gate: Gate | null = null;
  /** The range locks that were requested and not yet granted, and what follows the last one. */
  locksMissing = 0;
  onLocked: (() => void) | null = null;
  /** True once a write across two shards has begun. Snapshots wait for its end. */
  isCrossing = false;

  constructor(attached: AttachedVolume, crossShardWrites: CrossShardWrites, origin: Origin) {
    const nowMs = attached.nowMs();
    super(nowMs, nowMs + attached.options.operationDeadlineMs, origin);
    this.attached = attached;
    this.crossShardWrites = crossShardWrites;
    this.confirm = origin.confirm;
  }

  abstract readonly access: Access;
  /** What the command touches of this volume, its target first. */
  abstract readonly ranges: readonly Range[];

  /** Queues the command's range locks, and counts `locksMissing`. False if there are too many. */
  abstract requestLocks(): boolean;
  /** Starts the work, once the start gates are passed. */
  abstract begin(): void;
  /** What the work waits for now, in words. */
  protected abstract workWait(): string;

  abstract awaitsMirror(): boolean;
  abstract waitForMirror(pass: () => void): void;
  abstract answerNeedsLease(): boolean;
  /** Whether the answer could tell a host of a write that has not been acknowledged. */
  abstract tellsOfWrite(): boolean;
  /** Gives the outcome of the work, once the answer gates are passed. */
  abstract deliver(): void;

  waitsFor(): string {
    return this.gate === null ? this.workWait() : this.gate.waitsFor(this);
  }

  lockWait(): string {
    return waitTexts.lock;
  }

  protected lockGranted(): void {
    this.locksMissing -= 1;
    if (this.locksMissing === 0) this.onLocked?.();
  }
}

export function mirrorWait(attached: AttachedVolume): string {
  const state = attached.state();
  const record = mirrorOf(state, attached.record.uuid);
  if (!record || attached.mirror === null) return "a mirror that it has just left";
  const site = state.sites[record.site]?.name;
  return `mirror ${record.name} to site ${site}: ${attached.mirror.obstacle()}`;
}
