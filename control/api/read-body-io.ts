import type { IncomingMessage } from "node:http";

/** Reads the body of a request or a reply. Returns null if it is larger than `bytesMax`. */
export async function readBody(message: IncomingMessage, bytesMax: number): Promise<Buffer | null> {
  const parts: Buffer[] = [];
  let size = 0;
  for await (const part of message) {
    size += part.length;
    if (size > bytesMax) return null;
    parts.push(part);
  }
  return Buffer.concat(parts);
}
