import { blake3 } from "../../blake3.ts";
import { codeOf, type FragmentHeader, isSamePut, type PutHeader } from "./fragment.ts";
import type { ServerLink } from "./server-link.ts";

/**
 * A range of a fragment has no hash of its own. The seal reveals that an object's range is wrong,
 * but not which server sent it, and that server may be honest when the whole object is read next.
 * So the hashes of recent ranges are kept, and compared with the object once it is known.
 */

/** More than the ranges that are read between a failed one and the read of its whole object. */
const rangesMax = 1024;

interface SentRange {
  readonly link: ServerLink;
  readonly header: FragmentHeader;
  readonly fromBytes: number;
  readonly toBytes: number;
  readonly hash: Buffer;
}

export class RangeLog {
  #ranges: SentRange[] = [];

  /** `fromBytes` is the offset of `bytes` in the fragment's payload. */
  add(link: ServerLink, header: FragmentHeader, fromBytes: number, bytes: Buffer): void {
    const toBytes = fromBytes + bytes.length;
    this.#ranges.push({ link, header, fromBytes, toBytes, hash: blake3(bytes) });
    if (this.#ranges.length > rangesMax) this.#ranges.shift();
  }

  /** Reports the servers whose ranges differ from `data`, the object's authentic data blocks. */
  check(name: string, put: PutHeader, data: readonly Buffer[]): void {
    const own = this.#ranges.filter(({ header }) => isSamePut(header, put));
    if (own.length === 0) return;
    this.#ranges = this.#ranges.filter(({ header }) => !isSamePut(header, put));
    const members = [...data, ...codeOf(put).parity(data)];
    for (const { link, header, fromBytes, toBytes, hash } of own) {
      if (blake3(members[header.index]!.subarray(fromBytes, toBytes)).equals(hash)) continue;
      link.noteDamage(`a part of its fragment of ${name} is damaged or forged`);
    }
  }
}
