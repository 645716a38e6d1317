import assert from "node:assert/strict";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { shardOf, type VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB } from "../../../brick/sizes.ts";
import type { Volume, VolumeDone, VolumeFault, VolumeRead } from "../../../brick/volume/volume.ts";
import type { SimBricks } from "./sim-bricks.ts";

const smallBytes = 4 * KiB;
const commandMsMax = 120_000;
/** With `retry`, a command is sent again after this long without an answer. */
const answerMsMax = 3_000;
const retryAfterMs = 100;
const attemptsMax = 100;
const queueDepth = 8;
/** `scatter` writes this many pieces, this far apart, and so reaches four shards. */
const scattered = { count: 48, everyGrains: 80 };

/** The outcome of a command; null while it is in flight, or if its brick has stopped. */
export interface Asked {
  outcome: string | null;
}

interface Path {
  /** The portal. Default: the brick that has run longest. */
  readonly through?: BrickNumber;
  /** Repeats the command while it is unavailable or unanswered. By default that fails the test. */
  readonly retry?: boolean;
}

/**
 * A volume as a host uses it. It remembers the writes that it has waited for, so `verify` can tell
 * whether they are still there. A scenario about the order of single commands labels its grains
 * with short texts instead, and looks at them itself.
 */
export class KnownDisk {
  readonly name: string;
  readonly #cluster: SimBricks;
  readonly #prng: Prng;
  /** Each written grain, up to its last written byte. A write replaces the buffer. */
  #grains = new Map<number, Buffer>();

  constructor(cluster: SimBricks, name: string) {
    this.#cluster = cluster;
    this.name = name;
    this.#prng = new Prng(cluster.options.seed + chunkKey(Buffer.from(name)).readUInt32BE());
  }

  get record(): VolumeRecord {
    return this.#cluster.state.volumes[this.name]!;
  }

  /** The primary of the shard that maps the first grains. */
  get primary(): BrickNumber {
    return this.#cluster.state.shards[shardOf(this.record, 0)]!.primary;
  }

  /** The expected content of the written grains, in the order of their last writes. */
  get grains(): ReadonlyMap<number, Buffer> {
    return this.#grains;
  }

  /** Writes the data, or that many random bytes, and returns them. */
  async write(offsetBytes: number, data: Buffer | number, path: Path = {}): Promise<Buffer> {
    const bytes = typeof data === "number" ? this.#prng.fill(Buffer.alloc(data)) : data;
    good(await this.#send(path, (volume) => volume.write(offsetBytes, [Buffer.from(bytes)])));
    this.remember(offsetBytes, bytes);
    return bytes;
  }

  async unmap(offsetBytes: number, lengthBytes: number, path: Path = {}): Promise<void> {
    good(await this.#send(path, (volume) => volume.unmap(offsetBytes, lengthBytes)));
    this.remember(offsetBytes, Buffer.alloc(lengthBytes));
  }

  async read(offsetBytes: number, lengthBytes: number, path: Path = {}): Promise<Buffer> {
    const read = await this.#send(path, (volume) => volume.read(offsetBytes, lengthBytes));
    return Buffer.concat(good(read).buffers);
  }

  /** Writes pieces over 256 MiB: in turn 4 KiB, which travel in map entries, and whole grains. */
  async scatter(path: Path = {}, count = scattered.count): Promise<void> {
    const everyGrains = Math.floor((scattered.count * scattered.everyGrains) / count);
    for (let at = 0; at < count; at += 1) {
      await this.write(at * everyGrains * grainBytes, at % 2 === 0 ? smallBytes : grainBytes, path);
    }
  }

  /** Writes whole grains, eight at a time, into the gaps that `scatter` leaves. */
  async fill(grainCount: number, path: Pick<Path, "through"> = {}): Promise<void> {
    const { count, everyGrains } = scattered;
    const gaps = Math.min(count, Math.floor(this.record.sizeBytes / grainBytes / everyGrains));
    assert.ok(grainCount <= gaps * (everyGrains - 1), "the volume is too small");
    const volume = await this.open(path.through);
    const numbers = new Array(grainCount).keys();
    const writer = async () => {
      for (const at of numbers) {
        const offsetBytes = ((at % gaps) * everyGrains + 1 + Math.floor(at / gaps)) * grainBytes;
        const data = this.#prng.fill(Buffer.alloc(grainBytes));
        this.remember(offsetBytes, data);
        good(await volume.write(offsetBytes, [data]));
      }
    };
    const done = Promise.all(Array.from({ length: queueDepth }, writer));
    await this.#cluster.world.complete(done, commandMsMax);
  }

  /** Reads back all that was written. */
  async verify(path: Path = {}): Promise<void> {
    assert.ok(this.#grains.size > 0, `nothing was written to ${this.name}`);
    for (const [grain, { length }] of this.#grains) {
      await this.verifyRange(grain * grainBytes, length, path);
    }
  }

  /** Reads a range in one command. What was never written must be zeros. */
  async verifyRange(offsetBytes: number, lengthBytes: number, path: Path = {}): Promise<void> {
    const found = await this.read(offsetBytes, lengthBytes, path);
    const isRight = found.equals(this.expected(offsetBytes, lengthBytes));
    assert.ok(isRight, `${this.name} has other data in ${lengthBytes} bytes at ${offsetBytes}`);
  }

  expected(offsetBytes: number, lengthBytes: number): Buffer {
    const bytes = Buffer.alloc(lengthBytes);
    for (const { grain, from, at } of piecesOf(offsetBytes, lengthBytes)) {
      this.#grains.get(grain)?.subarray(from).copy(bytes, at);
    }
    return bytes;
  }

  /** Notes data that have reached the volume in another way, such as a copy or a restore. */
  remember(offsetBytes: number, data: Buffer): void {
    for (const { grain, from, to, at } of piecesOf(offsetBytes, data.length)) {
      const before = this.#grains.get(grain) ?? Buffer.alloc(0);
      const bytes = Buffer.concat([before], Math.max(before.length, to));
      data.copy(bytes, from, at, at + to - from);
      this.#grains.delete(grain);
      this.#grains.set(grain, bytes);
    }
  }

  /** The disk of a clone, which must hold what this one holds now. It creates no volume. */
  expectIn(name: string): KnownDisk {
    const clone = new KnownDisk(this.#cluster, name);
    clone.#grains = new Map(this.#grains);
    return clone;
  }

  /** Waits until the portal offers the volume. */
  async open(through?: BrickNumber): Promise<Volume> {
    const { nodes, world } = this.#cluster;
    const find = () => this.#cluster.volumeAt(through ?? nodes.keys().next().value!, this.name);
    if (find() === undefined) await world.runUntil(() => find() !== undefined);
    return find()!;
  }

  // Grains with a text.

  /** Writes the text to the beginning of a grain, with retries. */
  async writeText(through: BrickNumber, grain: number, text: string, lengthBytes = smallBytes) {
    await this.write(grain * grainBytes, textBytes(text, lengthBytes), { through, retry: true });
  }

  unmapText(through: BrickNumber, grain: number): Promise<void> {
    return this.unmap(grain * grainBytes, grainBytes, { through, retry: true });
  }

  /** Reads with retries. Returns the grain's text, "" for zeros, or "fault: CODE". */
  async readText(through: BrickNumber, grain: number): Promise<string> {
    const read = (volume: Volume) => volume.read(grain * grainBytes, smallBytes);
    return outcomeOf(await this.#send({ through, retry: true }, read));
  }

  /** The texts that the running bricks serve for the grain. */
  async readEverywhere(grain: number): Promise<Set<string>> {
    const found = new Set<string>();
    for (const brick of this.#cluster.nodes.keys()) found.add(await this.readText(brick, grain));
    return found;
  }

  /** Starts a write, and does not remember it. Its outcome is "good" or "fault: CODE". */
  askWrite(through: BrickNumber, grain: number, text: string, lengthBytes = smallBytes): Asked {
    const data = [textBytes(text, lengthBytes)];
    return this.#ask(through, (volume) => volume.write(grain * grainBytes, data));
  }

  askUnmap(through: BrickNumber, grain: number): Asked {
    return this.#ask(through, (volume) => volume.unmap(grain * grainBytes, grainBytes));
  }

  /** Starts a read. Its outcome is as that of `readText`. */
  askRead(through: BrickNumber, grain: number): Asked {
    return this.#ask(through, (volume) => volume.read(grain * grainBytes, smallBytes));
  }

  #ask(through: BrickNumber, command: (volume: Volume) => Promise<VolumeDone | VolumeRead>): Asked {
    const volume = this.#cluster.volumeAt(through, this.name);
    assert.ok(volume !== undefined, `brick ${through} does not offer ${this.name}`);
    const asked: Asked = { outcome: null };
    void command(volume).then((result) => Object.assign(asked, { outcome: outcomeOf(result) }));
    return asked;
  }

  async #send<Result extends VolumeDone | VolumeRead>(
    { through, retry = false }: Path,
    command: (volume: Volume) => Promise<Result>,
  ): Promise<Result> {
    const { world } = this.#cluster;
    if (!retry) return world.complete(command(await this.open(through)), commandMsMax);
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const results: Result[] = [];
      void command(await this.open(through)).then((result) => results.push(result));
      const untilMs = world.clock.nowMs + answerMsMax;
      await world.clock.run({ until: () => results.length > 0, untilMs });
      const [result] = results;
      if (result && (result.ok || result.fault.code !== "unavailable")) return result;
      await world.runFor(retryAfterMs);
    }
    throw new Error(`${this.name} stays unavailable`);
  }
}

/** The data that `writeText` writes. */
export function textBytes(text: string, lengthBytes: number): Buffer {
  const bytes = Buffer.alloc(lengthBytes);
  bytes.writeUInt8(bytes.write(text, 1));
  return bytes;
}

function outcomeOf(result: VolumeDone | VolumeRead): string {
  if (!result.ok) return `fault: ${result.fault.code}`;
  if (!("buffers" in result)) return "good";
  const bytes = Buffer.concat(result.buffers);
  return bytes.toString("utf8", 1, 1 + bytes.readUInt8(0));
}

function good<Good extends { ok: true }>(result: Good | { ok: false; fault: VolumeFault }): Good {
  if (!result.ok) assert.fail(`a command ended with ${JSON.stringify(result.fault)}`);
  return result;
}

/** Cuts a range at grains: bytes `from` to `to` of the grain are those from `at` of the range. */
function* piecesOf(offsetBytes: number, lengthBytes: number) {
  for (let at = 0; at < lengthBytes;) {
    const from = (offsetBytes + at) % grainBytes;
    const to = Math.min(grainBytes, from + lengthBytes - at);
    yield { grain: Math.floor((offsetBytes + at) / grainBytes), from, to, at };
    at += to - from;
  }
}
