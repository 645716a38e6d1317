import { isDeepStrictEqual } from "node:util";
import {
  type ClusterState,
  type VolumeRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { hasLostMap, presentLosses } from "../../brick/cluster/losses.ts";
import { type Bookmark, type MirrorRecord, uuidsOf } from "../../brick/cluster/records/mirrors.ts";
import type { KeyService } from "../../brick/crypt/key-service.ts";
import { AnswerGate } from "../../brick/mirror/answer-gate.ts";
import type { SharedBuffer } from "../../brick/mirror/link/shared-buffer.ts";
import { type MirrorReport, newLinkCounts } from "../../brick/mirror/mirror-report.ts";
import { MirrorFault, type MirrorSession } from "../../brick/mirror/mirror-session.ts";
import { backoffMs } from "../../brick/platform/pause.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { Trace, TraceFields, TraceName } from "../../brick/platform/traces.ts";
import type { Step, Worker, Workers } from "../../brick/platform/workers.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Gateway } from "../../brick/volume/gateway/gateway.ts";
import type { Volumes } from "../../brick/volume/portal/volumes.ts";
import type { SnapshotReader } from "../../brick/volume/snapshot/snapshot-reader.ts";
import type { Sites } from "../site/sites.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { mirrorPrefix } from "../state/values.ts";

export interface MirrorDeps {
  readonly self: BrickNumber;
  readonly boot: number;
  readonly clock: Clock;
  readonly trace: Trace;
  readonly workers: Workers;
  readonly sites: Sites;
  readonly volumes: Volumes;
  readonly keys: KeyService;
  /** `MemoryParts.mirrorBufferBytes`. */
  readonly bufferBytes: number;
  state(): ClusterState;
  /** The mapped bytes of all volumes, by branch. */
  mappedBytes(): Promise<ReadonlyMap<number, number>>;
  /** Says which hosts use one of the volumes, or which bricks do not tell. Undefined if none. */
  useOf(uuids: readonly string[]): Promise<{ text: string; isCertain: boolean } | undefined>;
  /** What a brick says of the mirrors that it serves; nothing if it is silent. */
  reportsOf(brick: BrickNumber): Promise<readonly MirrorReport[]>;
  submit(command: Command, by?: string): Promise<CommandResult>;
  /** Brings `state` up to date. Resolves to false if the control plane is unreachable. */
  refresh(): Promise<boolean>;
  /** Returns secure random bytes. */
  random(bytes: number): Buffer;
}

/** What the mirrors of one brick share besides. */
export interface ServingDeps extends MirrorDeps {
  readonly sendBuffer: SharedBuffer;
  readonly receiveBuffer: SharedBuffer;
  readonly packetBuffer: SharedBuffer;
  /** The receivers of UDP packets, by their session's tag. */
  readonly packetReceivers: Map<string, (packet: Buffer) => void>;
  /** The mirror, if this brick serves it. */
  served(id: string): ServedMirror | undefined;
}

/** After each timeout in a row, the mirror waits twice as long before it holds up hosts again. */
const holdOffMsMax = 300_000;

/**
 * Commits a command and waits until this brick has applied it. Rejects with a `MirrorFault`. `site`
 * is the id of the site that has asked for it, for the event log.
 */
export async function commit(deps: ServingDeps, command: Command, site?: string): Promise<void> {
  const by = site && `paired site ${deps.state().sites[site]?.name}`;
  const result = await deps.submit(command, by);
  if (!result.ok && result.fault.code !== "no_change") throw new MirrorFault(result.fault.message);
  await refresh(deps);
}

export async function refresh(deps: ServingDeps): Promise<void> {
  if (!(await deps.refresh())) throw new MirrorFault("the cluster has no quorum");
}

/** What each session passes on of a volume, though a change of it makes no new revision. */
export function traitsOf(state: ClusterState, volume: VolumeRecord) {
  const { name, project, labels, copies, dataFragments, compress } = volume;
  const form = { ...(dataFragments && { dataFragments }), ...(compress && { compress }) };
  const hasLosses = presentLosses(state, volume).length > 0;
  return { name, project, labels, copies, hasLosses, ...form };
}

/** What a brick knows of a mirror while it serves it, under one epoch and so in one role. */
export class ServedMirror {
  readonly deps: ServingDeps;
  readonly idAndEpoch: { readonly id: string; readonly epoch: number };
  readonly gate: AnswerGate;
  readonly worker: Worker;
  readonly counts = newLinkCounts();
  session: MirrorSession | null = null;
  /** At a primary: the revision that the session, or the last complete resync, has begun with. */
  sessionRevision = 0;
  sessionCount = 0;
  /** At a secondary: stores what the last session has brought, and lets nothing more arrive. */
  drain = async (): Promise<void> => {};
  queuedBytes = (): number => 0;
  fault = "";
  resync: { doneBytes: number; totalBytes: number; begunMs: number } | null = null;
  /** Like `MirrorRecord.syncedMs`, but newer. */
  #syncedMs = 0;
  /** When that was last noted, by the clock that nobody can set. */
  #notedMs: number;
  /** Hosts have outrun the stream, so the next resync runs without it. */
  hasFallenBehind = false;
  /** No writes are streamed before this time, or a faulty secondary could stall hosts for ever. */
  holdOffEndMs = 0;
  /** At a secondary: the losses that the last complete resync has asked for (`lossesOf`). */
  askedLosses: ReadonlySet<string> = new Set();
  /** Since when this brick has been working on the planned failover, if there is one. */
  failoverSinceMs: number | null = null;
  isClosed = false;
  #toldTraits: unknown = null;
  #timeouts = 0;
  #isUnprotecting = false;

  constructor(deps: ServingDeps, { id, epoch, name }: MirrorRecord, step: Step) {
    this.deps = deps;
    this.idAndEpoch = { id, epoch };
    this.worker = deps.workers.add(`mirror ${name}`, step);
    this.#notedMs = deps.clock.nowMs();
    this.gate = new AnswerGate({
      clock: deps.clock,
      record: () => this.record(),
      timedOut: () => void this.#unprotect(),
      overflowed: () => {
        this.hasFallenBehind = true;
      },
    });
  }

  /** Undefined once the mirror is deleted, or has another epoch. */
  record(): MirrorRecord | undefined {
    const mirror = this.deps.state().mirrors[this.idAndEpoch.id];
    return mirror?.epoch === this.idAndEpoch.epoch ? mirror : undefined;
  }

  current(): MirrorRecord {
    const mirror = this.record();
    if (mirror === undefined || this.isClosed)
      throw new MirrorFault("the mirror has moved or changed");
    return mirror;
  }

  gatewaysOf(uuids: readonly string[]): Gateway[] {
    this.current();
    return uuids.map((uuid) => {
      const found = this.deps.volumes.attachments.locateOrAttach(uuid);
      if (found !== null && "gateway" in found) return found.gateway;
      throw new MirrorFault("a volume is moving to another brick, or this brick lacks its key");
    });
  }

  /** Takes a snapshot of all volumes, which replaces the last one, and returns its id. */
  async takeSnapshot(): Promise<string> {
    const id = this.deps.random(16).toString("hex");
    const name = `${mirrorPrefix}${id.slice(0, 8)}`;
    const uuids = uuidsOf(this.current());
    const state = this.deps.state();
    const dead = uuids
      .map((uuid) => volumeByUuid(state, uuid)!)
      .find((it) => hasLostMap(state, it));
    if (dead !== undefined) {
      throw new MirrorFault(
        `volume ${dead.name} has lost a part of its address map at the primary, so the secondary keeps the last whole state; run \`endisk mirror failover --force\` at the secondary, and then \`endisk mirror demote\` at the other site`,
      );
    }
    const taken = await this.deps.volumes.snapshots.take({ id, name, kind: "mirror", uuids });
    if (!taken.ok) throw new MirrorFault(taken.fault.message);
    await refresh(this.deps);
    return id;
  }

  openSnapshot(
    snapshot: string,
    volume: string,
    bookmark: Bookmark | null,
    isUrgent: boolean,
  ): SnapshotReader {
    const reader = this.deps.volumes.openSnapshot({
      snapshot,
      volume,
      older: bookmark ?? "",
      isUrgent,
    });
    if (reader === null) throw new MirrorFault("its snapshot was deleted");
    return reader;
  }

  trace(name: TraceName, fields: TraceFields = {}): void {
    const { mirrors, sites } = this.deps.state();
    const mirror = mirrors[this.idAndEpoch.id];
    this.deps.trace(name, {
      mirror: mirror?.name,
      site: mirror && sites[mirror.site]?.name,
      ...fields,
    });
  }

  /** Call it when a session is about to describe the volumes. */
  noteTraits(): void {
    this.#toldTraits = this.#traits();
  }

  /** Whether the `traitsOf` a volume have changed since `noteTraits`. */
  hasNewTraits(): boolean {
    return !isDeepStrictEqual(this.#toldTraits, this.#traits());
  }

  #traits() {
    const state = this.deps.state();
    return this.record()?.members.map(({ uuid }) => traitsOf(state, volumeByUuid(state, uuid)!));
  }

  noteSynced(syncedMs: number): void {
    this.#syncedMs = syncedMs;
    this.#notedMs = this.deps.clock.nowMs();
  }

  report(): MirrorReport {
    const { clock } = this.deps;
    const { isProtected = false, syncedMs: committedMs = 0 } = this.record() ?? {};
    const syncedMs = Math.max(this.#syncedMs, committedMs);
    // A wall clock that was set back must not hide the lag.
    const lagMs = Math.max(clock.wallMs() - syncedMs, clock.nowMs() - this.#notedMs);
    const { doneBytes = 0, totalBytes = 0, begunMs = 0 } = this.resync ?? {};
    return {
      id: this.idAndEpoch.id,
      isConnected: this.session?.endReason === null,
      fault: this.fault,
      lagMs: isProtected ? 0 : syncedMs === 0 ? null : lagMs,
      resync: this.resync && { doneBytes, totalBytes, elapsedMs: clock.nowMs() - begunMs },
      queuedBytes: this.queuedBytes(),
      link: { ...this.counts },
    };
  }

  close(): void {
    this.isClosed = true;
    this.worker.stop();
    this.session?.end("");
    void this.drain();
  }

  /** Waiting commands go on when this brick has applied the command, and not before. */
  async #unprotect(): Promise<void> {
    if (this.#isUnprotecting) return;
    const { revision, settings } = this.record()!;
    const nowMs = this.deps.clock.nowMs();
    if (nowMs - this.holdOffEndMs > holdOffMsMax) this.#timeouts = 0;
    this.holdOffEndMs = nowMs + backoffMs(this.#timeouts++, 2 * settings.timeoutMs, holdOffMsMax);
    this.hasFallenBehind = true;
    this.fault ||= `hosts have waited for the whole timeout: ${this.gate.obstacle()}`;
    this.#isUnprotecting = true;
    this.trace("mirror.timeout", { timeoutMs: settings.timeoutMs });
    await this.deps.submit({ type: "unprotectMirror", ...this.idAndEpoch, revision });
    await this.deps.refresh();
    this.#isUnprotecting = false;
  }
}
