import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { Volume } from "../../../brick/volume/volume.ts";
import { choosePortal, patiently, type Scene } from "./scene.ts";

/**
 * Initiators update ranges by COMPARE AND WRITE through any portal, as VMFS takes its locks (ATS),
 * and set bits in a sector by ORWRITE. All sectors of a range hold the same id; a read that finds
 * two ids has seen a torn command. Every attempt writes a new id over the one it read, so the
 * attempts form a chain that ends in the last id.
 */
const idBytes = 6;
const runSectors = grainsPerShardRun * sectorsPerGrain;
/** The sector in which ORWRITE sets bits, relative to the first sector of the counters. */
const bitsAt = 3;

interface ByteRange {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

/** The ranges to update: two single sectors, several grains of one shard, and across two shards. */
function rangesOf(firstSector: number): readonly ByteRange[] {
  const place = (first: number, sectors: number) => {
    return { offsetBytes: first * sectorBytes, lengthBytes: sectors * sectorBytes };
  };
  return [
    place(firstSector, 1),
    place(firstSector + 1, 1),
    place(firstSector + 100, 300),
    place(runSectors - 60, 160),
  ];
}

interface Attempt {
  readonly id: number;
  readonly counter: number;
  /** The id that was read before the attempt. */
  readonly previous: number;
  readonly start: number;
  end: number;
  outcome: "written" | "miscompare" | "refused" | "unknown";
}

export interface CounterCounts {
  written: number;
  miscompares: number;
  bits: number;
}

export class Counters {
  readonly counts: CounterCounts = { written: 0, miscompares: 0, bits: 0 };
  readonly #scene: Scene;
  readonly #volumeName: string;
  readonly #ranges: readonly ByteRange[];
  readonly #bitsOffset: number;
  readonly #attempts = new Map<number, Attempt>();
  /** The bits known to be set, each with the logical time at which that became known. */
  readonly #bits = new Map<number, number>();
  #bitNext = 0;
  #tick = 0;

  /** Uses 400 sectors from `firstSector`, and the sectors around the first shard boundary. */
  constructor(scene: Scene, volumeName: string, firstSector: number) {
    this.#scene = scene;
    this.#volumeName = volumeName;
    this.#ranges = rangesOf(firstSector);
    this.#bitsOffset = (firstSector + bitsAt) * sectorBytes;
  }

  async act(prng: Prng): Promise<void> {
    if (prng.chance(0.25)) {
      await this.#setBit(prng);
      return;
    }
    // Several concurrent attempts, each through a randomly chosen portal.
    const counter = prng.between(0, this.#ranges.length - 1);
    const many = Array.from({ length: prng.between(1, 5) }, () => this.#countUp(prng, counter));
    await Promise.all(many);
  }

  async #countUp(prng: Prng, counter: number): Promise<void> {
    const { offsetBytes, lengthBytes } = this.#ranges[counter]!;
    const place = choosePortal(this.#scene, prng, this.#volumeName);
    if (place === null) return;
    const read = place.volume.read(offsetBytes, lengthBytes);
    const found = await patiently(this.#scene, place.brick, read);
    if (found === null || !found.ok) return;
    const old = Buffer.concat(found.buffers);
    const id = this.#attempts.size + 1;
    const attempt: Attempt = {
      id,
      counter,
      previous: this.#idOf(old),
      start: (this.#tick += 1),
      end: Number.POSITIVE_INFINITY,
      outcome: "unknown",
    };
    this.#attempts.set(id, attempt);
    // The write may use another portal than the read.
    const there = choosePortal(this.#scene, prng, this.#volumeName) ?? place;
    const swap = there.volume.compareAndWrite(offsetBytes, [old], [contentOf(id, lengthBytes)]);
    const result = await patiently(this.#scene, there.brick, swap);
    if (result === null) return;
    attempt.end = this.#tick += 1;
    if (result.ok) {
      attempt.outcome = "written";
      this.counts.written += 1;
    } else if (result.fault.code === "miscompare") {
      attempt.outcome = "miscompare";
      this.counts.miscompares += 1;
    } else {
      this.#scene.fault(result.fault);
      if (result.fault.code !== "unavailable") attempt.outcome = "refused";
    }
  }

  async #setBit(prng: Prng): Promise<void> {
    const place = choosePortal(this.#scene, prng, this.#volumeName);
    if (place === null || this.#bitNext >= sectorBytes * 8) return;
    const bit = this.#bitNext;
    this.#bitNext += 1;
    const bytes = Buffer.alloc(sectorBytes);
    bytes[bit >> 3] = 1 << (bit & 7);
    const done = place.volume.orWrite(this.#bitsOffset, [bytes]);
    const result = await patiently(this.#scene, place.brick, done);
    if (result?.ok) {
      this.counts.bits += 1;
      this.#bits.set(bit, (this.#tick += 1));
    } else if (result !== null) this.#scene.fault(result.fault);
    await this.#readAndCheckBits(prng);
  }

  async #readAndCheckBits(prng: Prng): Promise<void> {
    const place = choosePortal(this.#scene, prng, this.#volumeName);
    if (place === null) return;
    const start = this.#tick;
    const read = place.volume.read(this.#bitsOffset, sectorBytes);
    const found = await patiently(this.#scene, place.brick, read);
    if (found?.ok) this.#checkBits(Buffer.concat(found.buffers), start);
  }

  /** Bits known to be set at tick `start` must be set, and bits never written must be clear. */
  #checkBits(bytes: Buffer, start: number): void {
    for (let bit = 0; bit < sectorBytes * 8; bit += 1) {
      const isSet = (bytes[bit >> 3]! & (1 << (bit & 7))) !== 0;
      const sinceTick = this.#bits.get(bit);
      if (isSet && bit >= this.#bitNext) this.#scene.violation(`bit ${bit}: nobody set it`);
      if (!isSet && sinceTick !== undefined && sinceTick <= start) {
        this.#scene.violation(`bit ${bit}: it was set, and is not`);
      }
      // A bit that was read as set must stay set.
      if (isSet && sinceTick === undefined) this.#bits.set(bit, (this.#tick += 1));
    }
  }

  /** Checks everything at the end, when nothing is in flight. */
  async checkAll(volume: Volume): Promise<void> {
    const bits = await this.#readLast(volume, this.#bitsOffset, sectorBytes);
    if (bits !== null) this.#checkBits(bits, this.#tick);
    for (const [counter, { offsetBytes, lengthBytes }] of this.#ranges.entries()) {
      const content = await this.#readLast(volume, offsetBytes, lengthBytes);
      const wrong = content === null ? null : this.#checkCounter(counter, this.#idOf(content));
      if (wrong !== null) this.#scene.violation(`counter ${counter}: ${wrong}`);
    }
  }

  async #readLast(volume: Volume, offsetBytes: number, length: number): Promise<Buffer | null> {
    const found = await volume.read(offsetBytes, length);
    if (found.ok) return Buffer.concat(found.buffers);
    this.#scene.violation("the counters cannot be read at the end");
    return null;
  }

  #checkCounter(counter: number, last: number): string | null {
    /** Maps each id to the COMPARE AND WRITE attempt that replaced it. */
    const successors = new Map<number, Attempt>();
    for (let id = last; id !== 0;) {
      const attempt = this.#attempts.get(id);
      if (attempt === undefined || attempt.counter !== counter) return `${id} was never written`;
      if (successors.has(attempt.previous)) return `two were written over ${attempt.previous}`;
      successors.set(attempt.previous, attempt);
      id = attempt.previous;
    }
    const applied = new Set([...successors.values()]);
    for (const attempt of this.#attempts.values()) {
      if (attempt.counter !== counter) continue;
      const { id, previous, outcome, end } = attempt;
      if (previous !== 0 && !applied.has(this.#attempts.get(previous)!)) {
        return `${previous} was read, and is not in the history`;
      }
      if (outcome === "written" && !applied.has(attempt)) return `the update ${id} was lost`;
      if ((outcome === "miscompare" || outcome === "refused") && applied.has(attempt)) {
        return `${id} landed, although it was told "${outcome}"`;
      }
      if (outcome !== "miscompare") continue;
      const successor = successors.get(previous);
      if (successor === undefined || successor.start > end) return `a false miscompare of ${id}`;
    }
    return null;
  }

  #idOf(content: Buffer): number {
    const id = content.readUIntBE(0, idBytes);
    if (!contentOf(id, content.length).equals(content)) {
      this.#scene.violation(`a counter's content is a mixture: ${describe(content)}`);
    }
    return id;
  }
}

/** Describes a torn range for an error message: each id, and the sector where it begins. */
function describe(content: Buffer): string {
  const found: string[] = [];
  let last = -1;
  for (let at = 0; at < content.length; at += sectorBytes) {
    // The repeated id is not aligned to sectors, so read the first whole one in this sector.
    const id = content.readUIntBE(Math.ceil(at / idBytes) * idBytes, idBytes);
    if (id !== last) found.push(`${id} from sector ${at / sectorBytes} on`);
    last = id;
  }
  return found.join(", ");
}

function contentOf(id: number, lengthBytes: number): Buffer {
  const idBuffer = Buffer.alloc(idBytes);
  idBuffer.writeUIntBE(id, 0, idBytes);
  return Buffer.alloc(lengthBytes, idBuffer);
}
