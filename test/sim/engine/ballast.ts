import { Prng } from "../../../brick/platform/prng.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import type { Volume, VolumeDone, VolumeFault } from "../../../brick/volume/volume.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { patiently, pause } from "./scene.ts";

/**
 * A volume with known content that is large enough to fill a simulated cluster. Each block holds
 * its block number and its write's number, so no two blocks are deduplicated.
 */

export const blockBytes = 4 * KiB;
/** The length of large writes and of reads, in blocks. */
const longCount = MiB / blockBytes;
const retryMs = 100;
/** Longer than any fault of the simulator lasts. */
const giveUpMs = 600_000;
const versionsPerSeries = 2 ** 24;
/** Versions from this one on are patterns: their bytes are the same in every block and volume. */
const firstPattern = 2 ** 32 - 256;
const noise = new Prng(1).fill(Buffer.alloc(256 * KiB));

export interface BlockRun {
  readonly first: number;
  readonly count: number;
}

/** A command's result. A command that got no response is reported as "unavailable". */
export type Outcome = "good" | VolumeFault["code"];

export class Ballast {
  readonly name: string;
  /** The number of commands per outcome. */
  readonly outcomes = new Map<Outcome, number>();
  slowestMs = 0;
  readonly #cluster: SimCluster;
  /** The last acknowledged write of each block, or 0 if the block is unmapped. */
  #versions: Uint32Array;
  /** Writes with unknown outcomes, by block. They may still be applied at any time. */
  readonly #unsure = new Map<number, number[]>();
  /** Blocks with a command in flight. */
  readonly #busy = new Set<number>();
  #versionNext: number;

  /**
   * Volumes of different `series`, up to 255, share no data. Those of series 0 compress to almost
   * nothing, and those of the others by about half.
   */
  constructor(cluster: SimCluster, name: string, sizeBytes: number, series = 0) {
    this.#versionNext = series * versionsPerSeries + 1;
    this.#cluster = cluster;
    this.name = name;
    this.#versions = new Uint32Array(sizeBytes / blockBytes);
  }

  get blockCount(): number {
    return this.#versions.length;
  }

  /** The expected version of each block, for `check` and `rollBack`. No I/O may be in flight. */
  content(): Uint32Array {
    return this.#versions.slice();
  }

  rollBack(content: Uint32Array): void {
    this.#versions = content.slice();
  }

  /** A clone or a mirror's copy, which must hold what this volume holds now. */
  expectIn(cluster: SimCluster, name: string, series = 0): Ballast {
    const copy = new Ballast(cluster, name, this.blockCount * blockBytes, series);
    copy.rollBack(this.#versions);
    for (const [block, versions] of this.#unsure) copy.#unsure.set(block, versions);
    return copy;
  }

  /** Writes the range in large commands until one is refused. Returns the blocks written. */
  async fill({ first, count }: BlockRun): Promise<number> {
    for (let done = 0; done < count; done += longCount) {
      const run = { first: first + done, count: Math.min(longCount, count - done) };
      if ((await this.insist(() => this.write(run))) !== "good") return done;
    }
    return count;
  }

  /** Picks up to `countMax` consecutive idle blocks among the first `within` blocks. */
  chooseRun(prng: Prng, within: number, countMax: number): BlockRun {
    for (;;) {
      const count = prng.between(1, countMax);
      const run = { first: prng.between(0, within - count), count };
      if (!blocksOf(run).some((block) => this.#busy.has(block))) return run;
    }
  }

  async untilIdle(run: BlockRun): Promise<void> {
    const cluster = this.#cluster;
    while (blocksOf(run).some((block) => this.#busy.has(block))) await pause({ cluster }, retryMs);
  }

  /** Writes new data, or the `pattern` of this number, from 0 to 255. */
  write(run: BlockRun, pattern?: number): Promise<Outcome> {
    const version = pattern === undefined ? this.#versionNext++ : firstPattern + pattern;
    const data = [Buffer.concat(blocksOf(run).map((block) => bytesOf(block, version)))];
    return this.#change(run, version, (volume) => volume.write(run.first * blockBytes, data));
  }

  /** Whether the run holds only patterns and zeros, so that `copy` can take it. */
  hasPatterns(run: BlockRun): boolean {
    return blocksOf(run)
      .flatMap((block) => this.#possible(block))
      .every((version) => version === 0 || version >= firstPattern);
  }

  /** Copies patterns within the volume. The ranges may overlap. */
  async copy(from: number, to: BlockRun): Promise<Outcome> {
    const sources = blocksOf({ ...to, first: from }).map((block) => this.#possible(block));
    const outcome = await this.#send(this.name, (volume) => {
      const source = {
        uuid: this.#cluster.state.volumes[this.name]!.uuid,
        offsetBytes: from * blockBytes,
      };
      return volume.copyFrom(source, to.first * blockBytes, to.count * blockBytes);
    });
    for (const [at, block] of blocksOf(to).entries()) {
      if (outcome === "good") this.#versions[block] = sources[at]!.shift()!;
      this.#unsure.set(block, [...new Set([...(this.#unsure.get(block) ?? []), ...sources[at]!])]);
    }
    return outcome;
  }

  #possible(block: number): number[] {
    return [this.#versions[block]!, ...(this.#unsure.get(block) ?? [])];
  }

  compareAndWrite(block: number): Promise<Outcome> {
    const version = this.#versionNext++;
    const [before, after] = [bytesOf(block, this.#versions[block]!), bytesOf(block, version)];
    return this.#change({ first: block, count: 1 }, version, (volume) =>
      volume.compareAndWrite(block * blockBytes, [before], [after]),
    );
  }

  unmap(run: BlockRun): Promise<Outcome> {
    const { first, count } = run;
    return this.#change(run, 0, (volume) => volume.unmap(first * blockBytes, count * blockBytes));
  }

  /** Retries a command while the volume is unavailable, as an initiator does. */
  async insist(command: () => Promise<Outcome>): Promise<Outcome> {
    const { clock } = this.#cluster.world;
    for (const endMs = clock.nowMs + giveUpMs; ; await pause({ cluster: this.#cluster }, retryMs)) {
      const outcome = await command();
      if (outcome !== "unavailable" || clock.nowMs >= endMs) return outcome;
    }
  }

  /** Reads this whole volume or a clone. Describes the first wrong block, or returns null. */
  async check(name = this.name, content = this.#versions): Promise<string | null> {
    const expected = Buffer.alloc(blockBytes);
    for (let first = 0; first < content.length; first += longCount) {
      const run = { first, count: Math.min(longCount, content.length - first) };
      let bytes = Buffer.alloc(0);
      const read = async (volume: Volume) => {
        const result = await volume.read(first * blockBytes, run.count * blockBytes);
        if (result.ok) bytes = Buffer.concat(result.buffers);
        return result;
      };
      const outcome = await this.insist(() => this.#send(name, read));
      if (outcome !== "good") return `${name}: block ${first} cannot be read: ${outcome}`;
      for (const block of blocksOf(run)) {
        const found = bytes.subarray(
          (block - first) * blockBytes,
          (block - first + 1) * blockBytes,
        );
        const allowed = [content[block]!, ...(this.#unsure.get(block) ?? [])];
        if (allowed.some((version) => found.equals(bytesOf(block, version, expected)))) continue;
        return `${name}: block ${block} holds ${found.toString("hex", 0, 8)}, not write ${allowed}`;
      }
    }
    return null;
  }

  async #change(
    run: BlockRun,
    version: number,
    command: (volume: Volume) => Promise<VolumeDone>,
  ): Promise<Outcome> {
    const { clock } = this.#cluster.world;
    const begunMs = clock.nowMs;
    for (const block of blocksOf(run)) this.#busy.add(block);
    const outcome = await this.#send(this.name, command);
    for (const block of blocksOf(run)) {
      this.#busy.delete(block);
      if (outcome === "good") this.#versions[block] = version;
      else this.#unsure.set(block, [...(this.#unsure.get(block) ?? []), version]);
    }
    this.outcomes.set(outcome, (this.outcomes.get(outcome) ?? 0) + 1);
    this.slowestMs = Math.max(this.slowestMs, clock.nowMs - begunMs);
    return outcome;
  }

  async #send(name: string, command: (volume: Volume) => Promise<VolumeDone>): Promise<Outcome> {
    const cluster = this.#cluster;
    const [brick = 0] = cluster.nodes.keys();
    const volume = cluster.volumeAt(brick, name);
    const done = volume && (await patiently({ cluster }, brick, command(volume)));
    return done?.ok ? "good" : (done?.fault.code ?? "unavailable");
  }
}

function blocksOf({ first, count }: BlockRun): number[] {
  return Array.from({ length: count }, (_, at) => first + at);
}

function bytesOf(block: number, version: number, into = Buffer.allocUnsafe(blockBytes)): Buffer {
  if (version === 0) return into.fill(0);
  if (version >= firstPattern) return into.fill(`pattern ${version - firstPattern} `);
  const stamp = Buffer.alloc(8);
  stamp.writeUInt32BE(version, stamp.writeUInt32BE(block));
  into.fill(stamp);
  const half = blockBytes / 2;
  if (version >= versionsPerSeries) noise.copy(into, half, (block * half) % noise.length);
  return into;
}
