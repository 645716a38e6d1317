import type { Prng } from "../../../brick/platform/prng.ts";
import {
  type BrickNumber,
  grainBytes,
  sectorBytes,
  sectorsPerGrain,
} from "../../../brick/sizes.ts";
import type { VolumeDone, VolumeRead } from "../../../brick/volume/volume.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { choosePortal, keepDoing, patiently, pause, type Scene } from "../engine/scene.ts";
import { apiAt } from "./sim-api.ts";

const hosts = 4;
const againMs = 500;
const unansweredMs = 10_000;
const pauseMsMax = 40;

/** A snapshot that was taken while no host wrote, and what it must hold. */
export interface KnownSnapshot {
  readonly name: string;
  readonly content: Buffer;
}

/**
 * Hosts that read, write and unmap a range of a volume while it is being restored. Each has grains
 * of its own, and repeats a command until it is answered, so it knows what every sector must hold.
 */
export class RestoreLoad {
  /** The expected content of the range. It starts as the backup's content. */
  readonly content: Buffer;
  readonly snapshots: KnownSnapshot[] = [];
  readonly counts = { reads: 0, writes: 0, unmaps: 0, rollbacks: 0, unanswered: 0 };
  readonly #scene: Scene;
  readonly #name: string;
  readonly #firstGrain: number;
  #working = 0;
  #isHeld = false;

  constructor(scene: Scene, name: string, firstGrain: number, content: Buffer) {
    this.#scene = scene;
    this.#name = name;
    this.#firstGrain = firstGrain;
    this.content = content;
  }

  async run(prng: Prng): Promise<void> {
    const each = Array.from({ length: hosts }, (_, host) => {
      const own = prng.fork();
      return keepDoing(this.#scene, own, pauseMsMax, () => this.#operate(own, host));
    });
    await Promise.all(each);
  }

  async #operate(prng: Prng, host: number): Promise<void> {
    if (this.#isHeld) return;
    this.#working += 1;
    const grains = this.content.length / grainBytes;
    const grain = host + hosts * prng.between(0, grains / hosts - 1);
    const isWhole = prng.chance(0.3);
    const first = isWhole ? 0 : prng.between(0, sectorsPerGrain - 1);
    const count = isWhole ? sectorsPerGrain : prng.between(1, sectorsPerGrain - first);
    const at = grain * grainBytes + first * sectorBytes;
    const length = count * sectorBytes;
    const kind = prng.pick(["read", "read", "read", "write", "write", "zeros", "unmap"]);
    if (kind === "read") await this.#read(prng, at, length);
    else await this.#change(prng, kind, at, length);
    this.#working -= 1;
  }

  async #read(prng: Prng, at: number, length: number): Promise<void> {
    const read = await this.#answered<VolumeRead>(prng, (volume) =>
      volume.read(this.#offsetOf(at), length),
    );
    if (!read?.ok) return;
    this.counts.reads += 1;
    const bytes = Buffer.concat(read.buffers);
    if (bytes.equals(this.content.subarray(at, at + length))) return;
    this.#scene.violation(`wrong data in ${length} bytes at ${this.#offsetOf(at)}`);
  }

  async #change(prng: Prng, kind: string, at: number, length: number): Promise<void> {
    const data = Buffer.alloc(length);
    if (kind === "write") prng.fill(data);
    const offset = this.#offsetOf(at);
    const change = await this.#answered<VolumeDone>(prng, (volume) =>
      kind === "unmap" ? volume.unmap(offset, length) : volume.write(offset, [Buffer.from(data)]),
    );
    if (change?.ok !== true) return;
    data.copy(this.content, at);
    if (kind === "write") this.counts.writes += 1;
    else this.counts.unmaps += 1;
  }

  #offsetOf(at: number): number {
    return this.#firstGrain * grainBytes + at;
  }

  /** Retries the command at random portals until it succeeds. */
  async #answered<Result extends VolumeDone | VolumeRead>(
    prng: Prng,
    send: (volume: NonNullable<ReturnType<typeof choosePortal>>["volume"]) => Promise<Result>,
  ): Promise<Result | null> {
    for (;;) {
      const place = choosePortal(this.#scene, prng, this.#name);
      const sent = place && patiently<Result>(this.#scene, place.brick, send(place.volume));
      const result = await sent;
      if (result?.ok) return result;
      this.counts.unanswered += 1;
      if (result !== null && result.fault.code !== "unavailable") {
        this.#scene.violation(`a command ended with ${result.fault.code}`);
        return null;
      }
      await pause(this.#scene, againMs);
    }
  }

  async snapshot(name: string, id: string): Promise<void> {
    await this.#betweenCommands(async (api, brick) => {
      const content = Buffer.from(this.content);
      const taken = api("POST /v1/snapshots", { id, name, volumes: [this.#name] });
      if ((await patiently(this.#scene, brick, taken))?.ok) this.snapshots.push({ name, content });
    });
  }

  /** Rolls the volume back to a random snapshot. */
  async rollback(prng: Prng): Promise<void> {
    if (this.snapshots.length === 0) return;
    const { name, content } = prng.pick(this.snapshots);
    const branch = () => this.#scene.cluster.state.volumes[this.#name]!.branch;
    await this.#betweenCommands(async (api, brick) => {
      const before = branch();
      const back = api("POST /v1/volumes/{name}/rollback", {
        name: this.#name,
        snapshot: name,
        force: true,
      });
      const told = await patiently(this.#scene, brick, back);
      // A rollback that was not acknowledged may still take effect.
      if (told?.ok !== true) await pause(this.#scene, unansweredMs);
      if (branch() === before) return;
      content.copy(this.content);
      this.counts.rollbacks += 1;
    });
  }

  async #betweenCommands(act: (api: Api, brick: BrickNumber) => Promise<void>): Promise<void> {
    if (this.#isHeld) return;
    this.#isHeld = true;
    while (this.#working > 0) await pause(this.#scene, againMs);
    const [first] = this.#scene.cluster.nodes;
    if (first !== undefined) await act(apiAt(first[1]), first[0]);
    this.#isHeld = false;
  }
}
