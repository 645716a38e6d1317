import type { ChunkPut, PutStatus } from "../chunk/chunk-messages.ts";
import {
  chunkPassedPutsMessage,
  decodePassedPuts,
  encodePassedPuts,
  passedPutsSealedParts,
} from "../chunk/passed-puts-messages.ts";
import { encodeChunkPutsReply } from "../chunk/puts-messages.ts";
import { LentMemory } from "../memory/lent-memory.ts";
import type { Calls } from "../rpc/calls.ts";

/** Verifies and stores chunks. Calls `done` once each of them is durable or refused. */
type PutAll = (puts: readonly ChunkPut[], done: (statuses: PutStatus[]) => void) => void;

/**
 * Serves chunks that go on to further bricks. This brick passes them on at once, whatever becomes
 * of its own copies, and answers only for those. So it keeps no state, and waits for no other brick
 * (docs/internals/data-path.md).
 */
export function servePassedPuts(calls: Calls, putAll: PutAll): void {
  calls.serveData(chunkPassedPutsMessage, (from, received, reply, boot) => {
    const passed = decodePassedPuts(received.body);
    if (passed === null) return;
    const { writer, puts } = passed;
    const memory = new LentMemory();
    if (received.release !== null) memory.add(received.release);
    const [next, ...hops] = passed.hops;
    if (next !== undefined) {
      const caller = { ...(writer ?? { brick: from, boot }), request: next.request };
      const body = encodePassedPuts({ writer: caller, hops }, puts, puts[0]!.gcEpoch);
      memory.hold();
      const sent = () => memory.release();
      calls.tell(next.brick, chunkPassedPutsMessage, body, sent, passedPutsSealedParts);
    }
    const answer = writer === null ? reply : calls.replyTo(writer, chunkPassedPutsMessage);
    putAll(puts, (statuses) => {
      memory.release();
      answer(encodeChunkPutsReply(statuses));
    });
  });
}
