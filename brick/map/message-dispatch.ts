import { LocalMessage } from "../platform/codec.ts";
import type { Calls, Received } from "../rpc/calls.ts";
import type { MessageKind } from "../rpc/message.ts";
import type { BrickNumber } from "../sizes.ts";
import { ColdReads } from "./cold-reads.ts";
import type { MapLog } from "./map-log.ts";
import { decodeMapGroup, mapGroupMessage } from "./messages/group-messages.ts";
import {
  decodeMapCancel,
  decodeMapFence,
  decodeMapLookup,
  encodeLookupReply,
  type MapReply,
  type MapStatus,
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapReplyWire,
  mapWriteMessage,
  mapWriteWire,
} from "./messages/map-messages.ts";
import {
  decodeMapPast,
  encodeChangesReply,
  type MapPastRequest,
  mapChangesMessage,
  mapPastMessage,
} from "./messages/past-messages.ts";
import { encodeMapRound, type MapRound, mapRoundMessage } from "./messages/round-messages.ts";
import { learnCommit, onOverlay, onPrepare, onRecords, onStart } from "./replica/backup-replica.ts";
import { lookUp } from "./replica/look-up.ts";
import { onAck, onHello, onNeed } from "./replica/primary.ts";
import { answerFetch, decodeFetch, mapFetchMessage } from "./replica/recovery.ts";
import {
  decodeReplicaHead,
  mapReplicaMessage,
  type ReplicaHead,
} from "./replica/replica-messages.ts";
import type { Replica } from "./replica/replica-state.ts";
import { onCancel, onFence, onGroup, onWrite } from "./replica/requests.ts";
import { findChanges, lookUpSnapshot } from "./replica/snapshot-lookup.ts";
import { onRecordsTaken } from "./replica/transfer.ts";

const nothingFound = { view: 0, generation: 0, coveredCount: 0, grains: new Map() };

/** Routes incoming map messages to this brick's replicas. */
export class MessageDispatch {
  readonly #calls: Calls;
  readonly #log: MapLog;
  readonly #cold: ColdReads;
  /** Each shard's buffered `start` message, if it arrived before this brick knew the new view. */
  readonly #earlyStarts = new Map<number, { from: BrickNumber; view: number; body: Buffer }>();

  constructor(calls: Calls, log: MapLog) {
    this.#calls = calls;
    this.#log = log;
    const cold = new ColdReads(log);
    this.#cold = cold;
    calls.serve(mapReplicaMessage, (from, body) => this.#onReplicaMessage(from, body));
    calls.handle(mapRoundMessage, (round, _reply, from) =>
      cold.afterHeld(() => this.#onRound(from, round)),
    );
    const readWrite = (received: Received) => received.read(mapWriteWire);
    this.#serveChange(mapWriteMessage, readWrite, (replica, request, answer) =>
      cold.beforeChange(replica, request, () => onWrite(replica, request, answer)),
    );
    const readGroup = ({ body }: Received) => decodeMapGroup(body);
    this.#serveChange(mapGroupMessage, readGroup, (replica, request, answer) =>
      cold.beforeChange(replica, request, () => onGroup(replica, request, answer)),
    );
    this.#serveChange(mapFenceMessage, ({ body }) => decodeMapFence(body), onFence);
    this.#serveChange(mapCancelMessage, ({ body }) => decodeMapCancel(body), onCancel);
    calls.serve(mapLookupMessage, (_from, body, reply) => {
      const request = decodeMapLookup(body);
      const replica = request === null ? undefined : log.get(request.shard);
      if (request !== null && replica !== undefined) {
        cold.query(
          () => lookUp(replica, request),
          (found) => reply(encodeLookupReply(found)),
        );
        return;
      }
      const status = statusWithoutReplica(request);
      reply(encodeLookupReply({ status, ...nothingFound }));
    });
    this.#servePast(mapPastMessage, lookUpSnapshot, encodeLookupReply, nothingFound);
    const noStates = { view: 0, states: new Uint8Array(), repeatsToGrain: 0 };
    this.#servePast(mapChangesMessage, findChanges, encodeChangesReply, noStates);
    calls.serve(mapFetchMessage, (_from, body, reply) => {
      const request = decodeFetch(body);
      if (request === null) return;
      const page = answerFetch(log.getOrMake(request.shard), request);
      if (page !== null) reply(page);
    });
  }

  /** Delivers the view's `start` message, if it arrived before the brick learned of the view. */
  deliverEarlyStart(shard: number, view: number): void {
    const early = this.#earlyStarts.get(shard);
    this.#earlyStarts.delete(shard);
    if (early?.view === view) this.#onReplicaMessage(early.from, early.body);
  }

  #serveChange<T extends { shard: number }>(
    type: MessageKind,
    read: (received: Received) => T | null,
    handle: (replica: Replica, request: T, answer: (reply: MapReply) => void) => void,
  ): void {
    this.#calls.serveData(type, (_from, received, reply) => {
      const request = read(received);
      const replica = request === null ? undefined : this.#log.get(request.shard);
      const answer = (mapReply: MapReply) => reply(new LocalMessage(mapReplyWire, mapReply));
      if (request !== null && replica !== undefined) handle(replica, request, answer);
      else answer({ status: statusWithoutReplica(request), view: 0, holders: [] });
    });
  }

  #servePast<Answer extends { readonly status: MapStatus }>(
    type: MessageKind,
    find: (replica: Replica, request: MapPastRequest) => Answer,
    encode: (answer: Answer) => readonly Buffer[],
    nothing: Omit<Answer, "status">,
  ): void {
    this.#calls.serve(type, (_from, body, reply) => {
      const request = decodeMapPast(body);
      const replica = request === null ? undefined : this.#log.get(request.shard);
      if (request !== null && replica !== undefined) {
        this.#cold.query(
          () => find(replica, request),
          (found) => reply(encode(found)),
        );
      } else reply(encode({ ...nothing, status: statusWithoutReplica(request) } as Answer));
    });
  }

  #onRound(gateway: BrickNumber, { isLast, bricks }: MapRound): void {
    if (bricks.length === 0) this.#log.endRound(gateway, isLast);
    const body = encodeMapRound({ isLast, bricks: [] });
    for (const brick of bricks) this.#calls.tell(brick, mapRoundMessage, body);
  }

  #onReplicaMessage(from: BrickNumber, body: Buffer): void {
    const head = decodeReplicaHead(body);
    if (head === null) return;
    const replica = this.#log.get(head.shard);
    if (replica?.role.is !== "backup") this.#deliver(from, head, body);
    else {
      const prepare = head.kind === "prepare" ? body : null;
      this.#cold.beforeMessage(replica, prepare, () => this.#deliver(from, head, body));
    }
  }

  #deliver(from: BrickNumber, head: ReplicaHead, body: Buffer): void {
    const replica = this.#log.get(head.shard);
    const view = replica?.view ?? null;
    if (replica === undefined || view === null || head.view > view.view) {
      if (head.kind === "start") this.#earlyStarts.set(head.shard, { from, view: head.view, body });
      return;
    }
    if (head.view < view.view) return;
    const { role } = replica;
    if (role.is === "primary") {
      const peer = role.peers.get(from);
      if (head.kind === "ack") onAck(replica, role, from, head.op);
      else if (head.kind === "hello") onHello(replica, role, from, head.op, body);
      else if (head.kind === "need") onNeed(replica, role, from, head.op);
      else if (head.kind === "recordsTaken" && peer) onRecordsTaken(replica, peer, head.op, body);
    } else if (role.is === "backup" && from === view.primary) {
      if (head.kind === "prepare") onPrepare(replica, role, head.op, body);
      else if (head.kind === "commit") learnCommit(replica, role, head.op);
      else if (head.kind === "start") onStart(replica, role, from, head.op, body);
      else if (head.kind === "overlay") onOverlay(replica, role, head.op, body);
      else if (head.kind === "records") onRecords(replica, role, head.op, body);
    }
  }
}

/** The status for a request that is malformed (null), or whose shard has no replica here. */
function statusWithoutReplica(request: object | null): MapStatus {
  return request === null ? "refused" : "not_now";
}
