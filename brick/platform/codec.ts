/** Turns one kind of message into bytes and back; `decode` returns null for malformed bytes. */
export interface Codec<T> {
  encode(value: T): readonly Buffer[];
  decode(body: Buffer): T | null;
}

/**
 * A message that is encoded only if it goes to another brick. A brick that sends to itself gets the
 * same object, so neither sender nor receiver may modify it.
 */
export class LocalMessage<T = unknown> {
  readonly codec: Codec<T>;
  readonly value: T;

  constructor(codec: Codec<T>, value: T) {
    this.codec = codec;
    this.value = value;
  }

  encoded(): readonly Buffer[] {
    return this.codec.encode(this.value);
  }
}
