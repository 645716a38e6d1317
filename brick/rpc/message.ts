import type { ZodType } from "zod";
import type { Codec } from "../platform/codec.ts";
import type { Message } from "../platform/platform.ts";

/**
 * The sender and the server of a message must agree on its number, its codecs and its feature
 * level. So each message is declared once, as a row beside its codecs. Rare messages are JSON, and
 * those of the data path have binary codecs. test/formats/message-table.ts lists all rows, for the
 * tests and for docs/reference/messages.md.
 */

/** The part of a row that is needed to send or serve an encoded body. */
export interface MessageKind {
  /** The number in the frame's header. Numbers are never reused. */
  readonly type: number;
  /** The feature level from which the message may be sent (feature-level.ts). */
  readonly level: number;
}

/** A `Codec`, except that the data path's encoders take their fields without an object. */
interface BodyFormat {
  readonly encode: (...fields: never[]) => unknown;
  /** Returns null for a malformed body, and never throws. */
  decode(body: Buffer): unknown;
  /** Present if the body is JSON. */
  readonly schema?: ZodType;
}

export interface MessageRow extends MessageKind {
  /** How long to wait for the reply. Absent if each sender has a deadline of its own. */
  readonly timeoutMs?: number;
  readonly request: BodyFormat;
  /** Absent for a one-way message. */
  readonly reply?: BodyFormat;
}

/** What a sender needs of a row whose request and reply are plain values. */
export interface RequestRow<Request, Reply> extends MessageKind {
  readonly timeoutMs: number;
  readonly request: Codec<Request>;
  readonly reply: Pick<Codec<Reply>, "decode">;
}

/** Declares a message. The first sentence of the row's comment describes it in the reference. */
export function message<Row extends MessageRow>(row: Row): Row {
  return row;
}

/** Encodes values as JSON, and checks received ones against the schema. */
export function json<Value>(schema: ZodType<Value>): Codec<Value> & { schema: ZodType } {
  return {
    schema,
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

/** A body that its receiver decodes itself, as when a reply's layout depends on the request. */
export const rawBytes: Codec<Buffer> = { encode: (body) => [body], decode: (body) => body };

/** The type of the one message that also travels in inquiries (`Inquiries` in platform.ts). */
export const inquiryType = 15;

/** Wraps the question or the answer of an inquiry in a message. */
export function inquiryMessage(body: Buffer): Message {
  return { type: inquiryType, request: 0, reply: false, boot: 0, body: [body] };
}
