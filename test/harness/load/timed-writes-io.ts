import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { targetOf } from "../real-cluster-io.ts";
import { waitFor } from "../wait-io.ts";
import { ConnectionLost, Initiator } from "./initiator-io.ts";
import { readTag, taggedSectorBytes, tagSectors } from "./sector-tags.ts";

/**
 * A failover may lose answered writes, so a check that demands all of them is of no use. This load
 * notes when each write was sent and answered. Afterwards it tells which ones another site has, and
 * checks that the first site could have crashed in that state.
 */

export const writeBytes = 16 * KiB;
const sectorsPerWrite = writeBytes / taggedSectorBytes;
const lanes = 32;
const run = 1;
/** Shares no factor with the number of places, so consecutive writes are far apart. */
const placeStride = 389;
const readBytes = MiB / 4;
const attemptsMax = 600;
const opcodes = { read: 0x28, write: 0x2a };

export interface TimedWrite {
  readonly number: number;
  readonly place: number;
  /** By the wall clock. */
  readonly sentMs: number;
  answeredMs: number | null;
}

export class TimedWrites {
  readonly #volumes: readonly string[];
  readonly #volumeBytes: number;
  /** The write that each sector of all volumes held at the last `survey`. */
  #held: number[];
  #writes: TimedWrite[] = [];
  #numberNext = 1;

  constructor(volumes: readonly string[], volumeBytes: number) {
    this.#volumes = volumes;
    this.#volumeBytes = volumeBytes;
    this.#held = new Array((volumes.length * volumeBytes) / taggedSectorBytes).fill(0);
  }

  get placeCount(): number {
    return this.#held.length / sectorsPerWrite;
  }

  /** Waits until this many more writes have been answered. */
  async progress(count: number): Promise<void> {
    const answered = () => this.#writes.filter(({ answeredMs }) => answeredMs !== null).length;
    const goal = answered() + count;
    await waitFor(`${count} more writes`, () => answered() >= goal);
  }

  /** Writes `count` times, or until the portal is lost. */
  async write(portal: string, { count = Infinity, bytesPerSecond = Infinity }): Promise<void> {
    const sessions = await this.#logIn(portal);
    const [first, beganMs] = [this.#numberNext, performance.now()];
    const lane = async () => {
      while (this.#numberNext - first < count) {
        const number = this.#numberNext++;
        const dueMs = beganMs + (1000 * (number - first) * writeBytes) / bytesPerSecond;
        await sleep(Math.max(0, dueMs - performance.now()));
        await this.#writeOne(sessions, number);
      }
    };
    const lost = (error: unknown) => {
      if (!(error instanceof ConnectionLost) || count !== Infinity) throw error;
    };
    await Promise.all(Array.from({ length: lanes }, () => lane().catch(lost)));
    await Promise.all(sessions.map((session) => session.logout()));
  }

  /**
   * Reads everything, and compares it with the writes since the last survey. Throws if a sector is
   * wrong, or if a write is there although one that was answered before it was sent is not.
   */
  async survey(portal: string): Promise<{ writes: TimedWrite[]; missing: TimedWrite[] }> {
    const found = await this.#readAll(portal);
    const writes = this.#writes;
    const byNumber = new Map(writes.map((write) => [write.number, write]));
    for (const [sector, number] of found.entries()) {
      const isWritten = byNumber.get(number)?.place === Math.floor(sector / sectorsPerWrite);
      assert.ok(isWritten || number === this.#held[sector], `sector ${sector} has write ${number}`);
    }
    const at = ({ place }: TimedWrite) =>
      found.slice(place * sectorsPerWrite, (place + 1) * sectorsPerWrite);
    const missing = writes.filter((write) => at(write).some((number) => number < write.number));
    const crashedMs = Math.min(...missing.map(({ answeredMs }) => answeredMs ?? Infinity));
    const late = writes.find(
      (write) => write.sentMs > crashedMs && at(write).includes(write.number),
    );
    assert.equal(late, undefined, `a write that was answered at ${crashedMs} is missing`);
    [this.#held, this.#writes] = [found, []];
    return { writes, missing };
  }

  async #writeOne(sessions: readonly Initiator[], number: number): Promise<void> {
    const place = (number * placeStride) % this.placeCount;
    const data = Buffer.alloc(writeBytes);
    tagSectors(data, run, number, place * sectorsPerWrite);
    const write: TimedWrite = { number, place, sentMs: Date.now(), answeredMs: null };
    this.#writes.push(write);
    await this.#command(sessions, place * writeBytes, data);
    write.answeredMs = Date.now();
  }

  async #readAll(portal: string): Promise<number[]> {
    const sessions = await this.#logIn(portal);
    const found: number[] = [];
    while (found.length < this.#held.length) {
      const data = await this.#command(sessions, found.length * taggedSectorBytes, null);
      for (let at = 0; at < data.length; at += taggedSectorBytes) {
        const tag = readTag(data, at, run, found.length);
        assert.ok(typeof tag === "number", `sector ${found.length} has ${tag}`);
        found.push(tag);
      }
    }
    await Promise.all(sessions.map((session) => session.logout()));
    return found;
  }

  /** Writes `write`, or reads, at an offset in all volumes together. It retries until GOOD. */
  async #command(sessions: readonly Initiator[], offsetBytes: number, write: Buffer | null) {
    const session = sessions[Math.floor(offsetBytes / this.#volumeBytes)]!;
    const cdb = Buffer.alloc(16);
    cdb[0] = write === null ? opcodes.read : opcodes.write;
    cdb.writeUInt32BE((offsetBytes % this.#volumeBytes) / taggedSectorBytes, 2);
    cdb.writeUInt16BE((write?.length ?? readBytes) / taggedSectorBytes, 7);
    for (let attempt = 1; ; attempt += 1) {
      const { status, sense, data } = await session.command(cdb, write ? { write } : { readBytes });
      if (status === 0) return data;
      assert.ok(attempt < attemptsMax, `status ${status} ${sense} at ${offsetBytes}`);
      if (attempt > 1) await sleep(100);
    }
  }

  #logIn(portal: string): Promise<Initiator[]> {
    const logIn = (name: string) =>
      Initiator.connect({ ...parseAddress(portal), target: targetOf(name) });
    return Promise.all(this.#volumes.map(logIn));
  }
}
