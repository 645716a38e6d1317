import type { ZodType } from "zod";
import type { Codec } from "../platform/codec.ts";
import type { BrickNumber } from "../sizes.ts";
import type { Calls } from "./calls.ts";
import type { MessageType } from "./message-types.ts";

/**
 * A request between bricks, declared once for its sender and its server. Reads and writes use the
 * callbacks of `Calls` instead, to avoid a promise per call.
 */
export interface TypedCall<Request, Reply> {
  readonly type: MessageType;
  readonly request: Codec<Request>;
  readonly reply: Codec<Reply>;
  readonly timeoutMs: number;
}

/** Encodes values as JSON, and checks received ones against the schema. */
export function jsonCodec<Value>(schema: ZodType<Value>): Codec<Value> {
  return {
    encode: (value) => [Buffer.from(JSON.stringify(value))],
    decode: (body) => {
      try {
        return schema.safeParse(JSON.parse(body.toString("utf8"))).data ?? null;
      } catch {
        return null;
      }
    },
  };
}

/** Resolves to the reply, or to null if the call fails or the reply is malformed. */
export function sendRequest<Request, Reply>(
  calls: Calls,
  call: TypedCall<Request, Reply>,
  to: BrickNumber,
  request: Request,
): Promise<Reply | null> {
  return new Promise((resolve) => {
    calls.call(to, call.type, call.request.encode(request), call.timeoutMs, (reply) => {
      resolve(reply.ok ? call.reply.decode(reply.body) : null);
    });
  });
}

/** Ignores malformed requests. The handler may reply at any time, or never. */
export function serveRequests<Request, Reply>(
  calls: Calls,
  call: TypedCall<Request, Reply>,
  handler: (request: Request, reply: (value: Reply) => void) => void,
): void {
  calls.serve(call.type, (_from, body, reply) => {
    const request = call.request.decode(body);
    if (request !== null) handler(request, (value) => reply(call.reply.encode(value)));
  });
}
