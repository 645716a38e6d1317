import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import {
  isWhollyLed,
  type SnapshotRequest,
  snapshotText,
} from "../../../brick/volume/attach/snapshot-taker.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { levelTooLow } from "../../state/bricks/levels.ts";
import { advanceTime } from "../../state/cluster-machine.ts";
import type { CommandFault, CommandResult } from "../../state/command-result.ts";
import { type Command, decodeEnvelope, encodeEnvelope } from "../../state/commands.ts";
import { applyEntry } from "../../state/committed-entry.ts";
import type { EventLog } from "../../state/events.ts";
import { emptyMachine } from "../../state/replicated-machine.ts";

/** The leader commits the time at least this often while a lock or a deadline depends on it. */
const timeLagMsMax = 60_000;

/** The commands of a dry run, applied to a copy of the cluster state as all bricks would. */
export class Trial {
  /** The state before the first command, and after the last. Null until one has succeeded. */
  states: { readonly before: ClusterState; readonly after: ClusterState } | null = null;
  /** The event log as it was at first, with the events of these commands. */
  events: EventLog;
  /** What the route would delete outside the cluster state. */
  readonly outsideLosses: string[] = [];
  /** The copy changes only by commands, so waiting for it takes no time. */
  readonly clock: Clock;
  readonly #node: BrickNode;

  constructor(node: BrickNode) {
    this.#node = node;
    this.events = node.control.events();
    const { clock } = node.platform;
    let skippedMs = 0;
    this.clock = {
      nowMs: () => clock.nowMs() + skippedMs,
      wallMs: () => clock.wallMs(),
      soon: (action) => clock.soon(action),
      after: (delayMs, action) => {
        if (this.states !== null) skippedMs += delayMs;
        return clock.after(this.states === null ? delayMs : 0, action);
      },
    };
  }

  /** Follows the brick until the first command, since a route's checks may wait for a change. */
  state(): ClusterState {
    return this.states?.after ?? this.#node.control.state();
  }

  submit(command: Command, by?: string): CommandResult {
    const cluster = this.states?.after ?? this.#presentState();
    const payload = encodeEnvelope({
      id: null,
      timeMs: 0,
      ...(by !== undefined && { by }),
      command,
    });
    const decoded = decodeEnvelope(payload);
    if (!decoded.ok) {
      const { fault } = decoded;
      return refused("bad_value", (fault.code === "malformed" && fault.values) || fault.message);
    }
    const tooLow = levelTooLow(cluster, command, ownLevels.commands);
    if (tooLow !== null) return refused("not_now", tooLow);
    const applied = applyEntry({ ...emptyMachine, cluster, events: this.events }, payload);
    if (!applied.ok) return refused("failed", applied.message);
    if (applied.result.ok) {
      this.states = { before: this.states?.before ?? cluster, after: applied.machine.cluster };
      this.events = applied.machine.events;
    }
    return applied.result;
  }

  /** The commands of `SnapshotTaker.take`, without the steps at the gateways and shards. */
  async takeSnapshot({ commit, ...request }: SnapshotRequest) {
    const { number: brick, store } = this.#node;
    const { id } = request;
    const uuids = [...request.uuids];
    // The route is run again after such a refusal, for as long as the real attempts would go on.
    const passing = (why: string) =>
      refused("not_now", `cannot take ${snapshotText(request)}: ${why}; try again`);
    const volumes = uuids.flatMap((uuid) => volumeByUuid(this.state(), uuid) ?? []);
    const unled = volumes.find((volume) => !isWhollyLed(this.state(), volume));
    if (unled !== undefined) return passing(`a part of volume ${unled.name} is not available`);
    const by = { brick, boot: store.superblock.boot };
    const begun = this.submit({ type: "beginSnapshot", ...request, uuids, by });
    if (begun.ok)
      return commit?.(begun.value) ?? this.submit({ type: "endSnapshot", id, ok: true });
    const { code, message } = begun.fault;
    return code === "not_now" ? passing(message.replace(/^cannot take .*?: /, "")) : begun;
  }

  /** The leader advances the time with each command, and an idle cluster's time may be old. */
  #presentState(): ClusterState {
    const state = this.#node.control.state();
    const wallMs = Math.max(0, Math.floor(this.clock.wallMs()));
    const lagMs = Math.min(Math.max(0, wallMs - state.wallTimeMs), timeLagMsMax);
    return advanceTime(state, state.clusterTimeMs + lagMs, wallMs);
  }
}

function refused(code: CommandFault["code"], message: string): CommandResult {
  return { ok: false, fault: { code, message } };
}
