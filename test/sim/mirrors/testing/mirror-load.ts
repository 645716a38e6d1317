import { giveBack, LentMemory, lend } from "../../../../brick/memory/lent-memory.ts";
import type { Prng } from "../../../../brick/platform/prng.ts";
import { sectorBytes, sectorsPerGrain } from "../../../../brick/sizes.ts";
import { type Volume, type VolumeFault, VolumeTask } from "../../../../brick/volume/volume.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { patienceMs, pause } from "../../engine/scene.ts";
import type { CrashHistory, Image, SectorRange } from "./crash-history.ts";
import type { SimSite } from "./two-sites.ts";

/** A part of a volume that hosts use. A history numbers the sectors of all areas in one row. */
export interface Area {
  readonly volume: string;
  readonly firstSector: number;
  readonly sectorCount: number;
}

/** The value of a sector that no host has written like this. */
const garbage = -1;
const scribble = 0xee;
const pauseAfterFaultMs = 500;

/** Each sector repeats its value, so that any wrong byte shows. */
export function bytesOf(values: Image): Buffer {
  const words = new Uint32Array((values.length * sectorBytes) / 4);
  const perSector = sectorBytes / 4;
  for (const [at, value] of values.entries())
    words.fill(value, at * perSector, (at + 1) * perSector);
  return Buffer.from(words.buffer);
}

export function valuesOf(bytes: Buffer): number[] {
  return Array.from({ length: bytes.length / sectorBytes }, (_, at) => {
    const sector = bytes.subarray(at * sectorBytes, (at + 1) * sectorBytes);
    return sector.subarray(4).equals(sector.subarray(0, -4)) ? sector.readUInt32LE(0) : garbage;
  });
}

/** A range of sectors, both as the history and as the volume address it. */
interface Place {
  readonly volume: string;
  readonly first: number;
  readonly count: number;
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

type Outcome = { ok: true } | { ok: false; fault: VolumeFault };

const kinds = [
  ...["read", "read", "read", "write", "write", "write", "write"],
  ...["atomic", "atomic", "unmap", "copy", "compare", "aborted"],
] as const;
export type Kind = (typeof kinds)[number];

export interface LoadDeps {
  readonly site: SimSite;
  readonly areas: readonly Area[];
  readonly history: CrashHistory;
  readonly prng: Prng;
  /** Returns a value that no sector has had, at either site. */
  newValue(): number;
}

/**
 * The hosts of one primary site. Each sends a command when its last one has ended, so its writes
 * depend on its earlier writes and reads. They use any portal, and meet often in the same sectors.
 */
export class MirrorLoad {
  /** How many commands of each kind were answered with GOOD, and how many with each fault. */
  readonly counts: Partial<Record<Kind | VolumeFault["code"] | "unanswered", number>> = {};
  readonly violations: string[] = [];
  longestAnswerMs = 0;
  /** The writes that were answered with GOOD. */
  readonly written: { readonly issuedMs: number; readonly answeredMs: number }[] = [];
  readonly #deps: LoadDeps;
  readonly #hosts: Promise<void>[];
  #isStopping = false;

  constructor(deps: LoadDeps, { hosts = 4, pauseMsMax = 60 } = {}) {
    this.#deps = deps;
    this.#hosts = Array.from({ length: hosts }, () => this.#keepWorking(pauseMsMax));
  }

  /** Resolves when the commands in flight have ended. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#hosts);
  }

  /** Sends one command, and resolves to "good", to its fault, or to "unanswered". */
  async command(kind: Kind, range: SectorRange, node: BrickNode): Promise<string> {
    const { site } = this.#deps;
    const { clock } = site.cluster.world;
    const place = this.#placeOf(range);
    const volume = node.volumes.open(place.volume);
    if (volume === undefined) return "unanswered";
    const issuedMs = clock.nowMs;
    const outcome = await site.start(() => this.#send(kind, volume, place), node);
    this.longestAnswerMs = Math.max(this.longestAnswerMs, clock.nowMs - issuedMs);
    const name = outcome === null ? "unanswered" : outcome.ok ? kind : outcome.fault.code;
    this.counts[name] = (this.counts[name] ?? 0) + 1;
    if (name === "write") this.written.push({ issuedMs, answeredMs: clock.nowMs });
    if (name === "lost") this.violations.push(`data is lost in ${place.volume}`);
    return name === kind ? "good" : name;
  }

  async #keepWorking(pauseMsMax: number): Promise<void> {
    const { site, prng } = this.#deps;
    for (let isWell = true; ;) {
      // Half of the commands follow at once, while the mirror still works on the one before.
      const pauseMs = prng.chance(0.5) ? 0 : 2 * prng.unit() * pauseMsMax;
      await pause(site, isWell ? pauseMs : pauseAfterFaultMs);
      if (this.#isStopping) return;
      const node: BrickNode | undefined = prng.pick(site.awake);
      const outcome = node && (await this.command(prng.pick(kinds), this.#choosePlace(), node));
      isWell = outcome === "good" || outcome === "miscompare" || outcome === "cancelled";
    }
  }

  #send(kind: Kind, volume: Volume, place: Place): Promise<Outcome> {
    if (kind === "read") return this.#read(volume, place);
    if (kind === "copy") return this.#copy(volume, place);
    if (kind === "compare") return this.#compareAndWrite(volume, place);
    return this.#write(kind, volume, place);
  }

  async #read(volume: Volume, place: Place): Promise<Outcome> {
    const issued = this.#deps.history.read(place.first);
    const result = await volume.read(place.offsetBytes, place.lengthBytes);
    if (!result.ok) return result;
    this.#note(issued.answered(valuesOf(Buffer.concat(result.buffers))));
    result.release?.();
    return result;
  }

  async #write(kind: Kind, volume: Volume, place: Place): Promise<Outcome> {
    const { history, newValue, prng, site } = this.#deps;
    const { first, count, offsetBytes, lengthBytes } = place;
    const values = Array.from({ length: count }, () => (kind === "unmap" ? 0 : newValue()));
    const issued = history.write(first, values, kind === "atomic");
    const task = new VolumeTask();
    if (kind === "aborted") site.cluster.world.after(prng.unit() * 3, () => task.cancel());
    let result: Outcome;
    if (kind === "unmap") result = await volume.unmap(offsetBytes, lengthBytes);
    else if (kind === "atomic") result = await volume.writeAtomic(offsetBytes, [bytesOf(values)]);
    else result = await volume.write(offsetBytes, [lentCopyOf(bytesOf(values), task)], task);
    if (result.ok) issued.answered();
    return result;
  }

  async #copy(volume: Volume, target: Place): Promise<Outcome> {
    const { history, site } = this.#deps;
    const source = this.#choosePlace();
    const uuid = site.state.volumes[source.volume]?.uuid;
    if (uuid === undefined) return { ok: false, fault: { code: "deleted" } };
    const count = Math.min(source.count, target.count);
    const issued = history.copy({ first: source.first, count }, target.first);
    const from = { uuid, offsetBytes: source.offsetBytes };
    site.cluster.world.after(patienceMs, issued.failed);
    const result = await volume.copyFrom(from, target.offsetBytes, count * sectorBytes);
    if (result.ok) issued.answered();
    else issued.failed();
    return result;
  }

  async #compareAndWrite(volume: Volume, { first, offsetBytes }: Place): Promise<Outcome> {
    const { history, newValue, prng } = this.#deps;
    const [expected, value] = [prng.pick(history.possible(first)), newValue()];
    const issued = history.compareAndWrite(first, expected, value);
    const [compare, data] = [bytesOf([expected]), bytesOf([value])];
    const result = await volume.compareAndWrite(offsetBytes, [compare], [data]);
    if (result.ok) this.#note(issued.answered());
    else if (result.fault.code === "miscompare") issued.miscompared();
    return result;
  }

  #note(violation: string | null): void {
    if (violation !== null) this.violations.push(violation);
  }

  /** Mostly a few sectors, often around the middle of an area, and sometimes whole grains. */
  #choosePlace(): Place {
    const { areas, prng } = this.#deps;
    const index = prng.between(0, areas.length - 1);
    const { sectorCount } = areas[index]!;
    const shape = prng.unit();
    let at = prng.between(0, sectorCount - 1);
    let wanted = prng.between(1, 16);
    if (shape < 0.4) at = sectorCount / 2 - prng.between(0, 8);
    else if (shape < 0.5) wanted = prng.between(1, 2 * sectorsPerGrain);
    else if (shape < 0.6) {
      at -= at % sectorsPerGrain;
      wanted = sectorsPerGrain * prng.between(1, 2);
    }
    const count = Math.min(wanted, sectorCount - at);
    const first = areas.slice(0, index).reduce((sum, area) => sum + area.sectorCount, at);
    return this.#placeOf({ first, count });
  }

  #placeOf({ first, count }: SectorRange): Place {
    let at = first;
    for (const { volume, firstSector, sectorCount } of this.#deps.areas) {
      const offsetBytes = (firstSector + at) * sectorBytes;
      if (at < sectorCount)
        return { volume, first, count, offsetBytes, lengthBytes: count * sectorBytes };
      at -= sectorCount;
    }
    throw new Error(`sector ${first} is in no area`);
  }
}

/** Pooled memory, as a portal lends it. Whatever refers to it after its release finds garbage. */
function lentCopyOf(data: Buffer, task: VolumeTask): Buffer {
  const lent = lend(data.length);
  data.copy(lent);
  task.memory = new LentMemory();
  task.memory.add(() => giveBack(lent.fill(scribble)));
  return lent;
}
