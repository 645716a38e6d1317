/** Reads a body that consists of several buffers, without copying. */
export class PartsCursor {
  readonly #parts: readonly Buffer[];
  #index = 0;
  #at = 0;

  constructor(parts: readonly Buffer[], fromBytes = 0) {
    this.#parts = parts;
    this.#at = fromBytes;
  }

  /** Consumes the next bytes and returns them as slices. Null if not enough bytes are left. */
  take(lengthBytes: number): Buffer[] | null {
    const taken: Buffer[] = [];
    for (let missing = lengthBytes; missing > 0;) {
      const part = this.#parts[this.#index];
      if (part === undefined) return null;
      const end = Math.min(part.length, this.#at + missing);
      if (end > this.#at) {
        const whole = this.#at === 0 && end === part.length;
        taken.push(whole ? part : part.subarray(this.#at, end));
      }
      missing -= end - this.#at;
      this.#at = end;
      if (end < part.length) continue;
      this.#index += 1;
      this.#at = 0;
    }
    return taken;
  }

  get isAtEnd(): boolean {
    for (let index = this.#index; index < this.#parts.length; index += 1) {
      if (this.#parts[index]!.length > (index === this.#index ? this.#at : 0)) return false;
    }
    return true;
  }
}

/** Removes the first bytes of a queue that has as many, and returns them without copying. */
export function takeFront(queue: Buffer[], lengthBytes: number): Buffer[] {
  let [count, takenBytes] = [0, 0];
  for (; takenBytes < lengthBytes; count += 1) takenBytes += queue[count]!.length;
  const restBytes = takenBytes - lengthBytes;
  if (restBytes === 0) return queue.splice(0, count);
  const last = queue[count - 1]!;
  queue[count - 1] = last.subarray(-restBytes);
  return [...queue.splice(0, count - 1), last.subarray(0, -restBytes)];
}

export function totalBytes(bytes: Buffer | readonly Buffer[]): number {
  if (Buffer.isBuffer(bytes)) return bytes.length;
  let sum = 0;
  for (const part of bytes) sum += part.length;
  return sum;
}

/** The parts as one buffer. A single part is not copied. */
export function joined(parts: readonly Buffer[]): Buffer {
  return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
}

/** The first offset at which `buffers` differ from `data` (cycled, starting at `from`), or null. */
export function firstDifference(
  buffers: readonly Buffer[],
  data: Buffer,
  from: number,
): number | null {
  let compared = 0;
  for (const buffer of buffers) {
    for (let at = 0; at < buffer.length;) {
      const start = (from + compared) % data.length;
      const length = Math.min(buffer.length - at, data.length - start);
      if (buffer.compare(data, start, start + length, at, at + length) !== 0) {
        let same = 0;
        while (buffer[at + same] === data[start + same]) same += 1;
        return compared + same;
      }
      at += length;
      compared += length;
    }
  }
  return null;
}
