import { brickOf, type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { CallReply, Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { replicasAfterRecovery } from "../planning/view-planner.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { chainBricks, liveMembers } from "../state/shards/shard-commands.ts";
import type { MapControl } from "./map-control.ts";

/** The most shards recovered concurrently. The others wait for the next planning round. */
const recoveriesMax = 8;
const reportTimeoutMs = 3000;
const mergeMsMax = 120_000;
/** A request to merge logs is retried after this time. A retry does not restart the merge. */
const mergeRetryMs = 3000;
const retryAfterMs = 300;
const reportHeaderBytes = 16;

interface RecoveryDeps {
  platform: Platform;
  calls: Calls;
  map: MapControl;
  state(): ClusterState;
  decide(command: Command): Promise<CommandResult>;
  /** Called when a recovery has ended, to trigger planning. */
  wake(): void;
}

/**
 * Encodes a shard recovery request. Field sizes in bytes, big-endian:
 *   version[1]=1 zero[3] shard[4] view[8]
 * A shardMerge request appends the merge plan. The reply is one byte (1 = done, 0 = failed), to
 * which shardReport appends the replica's report.
 */
function encodeRecoveryRequest(shard: number, view: number): Buffer {
  const header = Buffer.alloc(reportHeaderBytes);
  header.writeUInt8(1, 0);
  header.writeUInt32BE(shard, 4);
  header.writeBigUInt64BE(BigInt(view), 8);
  return header;
}

function decodeRecoveryRequest(body: Buffer): { shard: number; view: number; plan: Buffer } | null {
  if (body.length < reportHeaderBytes || body.readUInt8(0) !== 1) return null;
  const view = Number(body.readBigUInt64BE(8));
  if (!Number.isSafeInteger(view)) return null;
  return { shard: body.readUInt32BE(4), view, plan: body.subarray(reportHeaderBytes) };
}

/** Serves the leader's recovery requests from this brick's replicas. */
export function serveRecovery(calls: Calls, map: MapControl): void {
  calls.serve(messageType.shardReport, (_from, body, reply) => {
    const request = decodeRecoveryRequest(body);
    if (request === null) return;
    map.report(request.shard, request.view).then(
      (report) => reply(report === null ? [Buffer.of(0)] : [Buffer.of(1), report]),
      () => reply([Buffer.of(0)]),
    );
  });
  calls.serve(messageType.shardMerge, (_from, body, reply) => {
    const request = decodeRecoveryRequest(body);
    if (request === null) return;
    map.mergeLogs(request.shard, request.view, request.plan).then(
      (done) => reply([Buffer.of(done ? 1 : 0)]),
      () => reply([Buffer.of(0)]),
    );
  });
}

/**
 * The leader's side of recovering a shard that has no complete replica available. It gathers
 * reports, has one brick merge the logs, and begins a view with that brick as primary.
 */
export class Recoveries {
  readonly #deps: RecoveryDeps;
  /** Shards in recovery, or in the back-off after a failed one. */
  readonly #busy = new Set<number>();
  /** The last failure reason logged for each shard, to avoid logging it repeatedly. */
  readonly #logged = new Map<number, string>();

  constructor(deps: RecoveryDeps) {
    this.#deps = deps;
  }

  begin(shard: number, view: number, bricks: readonly BrickNumber[]): void {
    if (this.#busy.has(shard) || this.#busy.size >= recoveriesMax) return;
    this.#busy.add(shard);
    const { platform, wake } = this.#deps;
    this.#recover(shard, view, bricks).then((fault) => {
      // A complete replica may have returned meanwhile. The failure is then not worth logging.
      const state = this.#deps.state();
      const isServed = liveMembers(state, state.shards[shard]!).length > 0;
      if (fault !== null && !isServed && this.#logged.get(shard) !== fault) {
        platform.log(`map: shard ${shard} cannot be recovered yet: ${fault}`);
        this.#logged.set(shard, fault);
      }
      if (fault === null) this.#logged.delete(shard);
      platform.clock.after(fault === null ? 0 : retryAfterMs, () => {
        this.#busy.delete(shard);
        wake();
      });
    });
  }

  /** Returns the reason for a failure, or null if the shard has a primary again. */
  async #recover(
    number: number,
    view: number,
    bricks: readonly BrickNumber[],
  ): Promise<string | null> {
    const { map, decide } = this.#deps;
    const request = encodeRecoveryRequest(number, view + 1);
    const reports = new Map<BrickNumber, Buffer>();
    await Promise.all(
      bricks.map(async (brick) => {
        const report = await this.#report(brick, request);
        if (report !== null) reports.set(brick, report);
      }),
    );
    // Another view may have begun while the reports were gathered.
    const state = this.#deps.state();
    const shard = state.shards[number];
    if (shard === undefined || shard.view !== view) return null;
    const everyoneReported = chainBricks(shard).every(
      (brick) => reports.has(brick) || isGivenUp(state, brick),
    );
    const chain = [...shard.chain, shard];
    const { damaged = [] } = shard;
    const about = { shard: number, view: view + 1, chain, damaged };
    const plan = map.planMerge({ ...about, reports, everyoneReported });
    if (!plan.ok) return plan.reason;
    const primary = plan.brick;
    const merged = await this.#mergeLogs(primary, [request, plan.plan]);
    if (!merged) return `brick ${primary} could not merge the logs`;
    const result = await decide({
      type: "changeView",
      shard: number,
      expect: view,
      primary,
      members: [primary],
      ...replicasAfterRecovery(this.#deps.state(), number, primary),
      completed: [],
      released: false,
      recovery: true,
    });
    return result.ok ? null : result.fault.message;
  }

  async #report(brick: BrickNumber, request: Buffer): Promise<Buffer | null> {
    const reply = await this.#call(brick, messageType.shardReport, [request], reportTimeoutMs);
    return reply.ok && reply.body[0] === 1 ? reply.body.subarray(1) : null;
  }

  async #mergeLogs(primary: BrickNumber, parts: readonly Buffer[]): Promise<boolean> {
    const { clock } = this.#deps.platform;
    const endMs = clock.nowMs() + mergeMsMax;
    for (;;) {
      const reply = await this.#call(primary, messageType.shardMerge, parts, mergeRetryMs);
      if (reply.ok) return reply.body[0] === 1;
      if (clock.nowMs() >= endMs || !isReachable(brickOf(this.#deps.state(), primary)))
        return false;
    }
  }

  #call(
    to: BrickNumber,
    type: number,
    body: readonly Buffer[],
    timeoutMs: number,
  ): Promise<CallReply> {
    const { promise, resolve } = Promise.withResolvers<CallReply>();
    this.#deps.calls.call(to, type, body, timeoutMs, resolve);
    return promise;
  }
}

function isGivenUp(state: ClusterState, number: BrickNumber): boolean {
  const status = brickOf(state, number)?.status;
  return status === undefined || status === "failed" || status === "removed";
}
