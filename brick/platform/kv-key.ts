const zeroByte = Buffer.alloc(1);

/** The smallest key after this one: where the next range read continues. */
export function keyAfter(key: Buffer): Buffer<ArrayBuffer> {
  return Buffer.concat([key, zeroByte]);
}
