import { assert } from "../../../brick/assert.ts";
import { changeUnit, type UnitChange } from "../../../brick/logical-unit/unit-changes.ts";
import { newUnit, type UnitRecord } from "../../../brick/logical-unit/unit-record.ts";
import type { StoppedGrain } from "../../../brick/rescue/merged-shard.ts";
import { grainsToRunEnd, type StoppedVolume } from "../../../brick/rescue/stopped-volume.ts";
import { grainBytes, sectorBytes } from "../../../brick/sizes.ts";
import type {
  UnitChanged,
  UnitWatcher,
  Volume,
  VolumeAllocation,
  VolumeDone,
  VolumeFault,
  VolumeInfo,
  VolumePort,
  VolumeRead,
  VolumeSpace,
} from "../../../brick/volume/volume.ts";
import {
  type VolumeCommand,
  VolumeCommands,
  type VolumeResult,
} from "../../../brick/volume/volume-command.ts";

/** The only target port. */
export const targetPort = 1;
const zeros = Buffer.alloc(grainBytes);

/** Presents a rescued volume to initiators as a write-protected disk. */
export class ReadOnlyVolume extends VolumeCommands<unknown> implements Volume {
  readonly #volume: StoppedVolume;
  readonly #watchers = new Set<UnitWatcher>();
  #unit = protectedUnit(newUnit);

  constructor(volume: StoppedVolume) {
    super();
    this.#volume = volume;
  }

  get info(): VolumeInfo {
    const { record, sizeBytes } = this.#volume;
    return { ...record, sizeBytes };
  }

  /** Handles read commands only. The iSCSI target has already refused all writes. */
  async run(command: VolumeCommand): Promise<VolumeResult> {
    const { sizeBytes } = this.info;
    const { type, offsetBytes } = command;
    assert(type === "read" || type === "allocation", "a rescued volume is only read");
    const endBytes = offsetBytes + command.lengthBytes;
    if (endBytes > sizeBytes) return failed({ code: "out_of_range", sizeBytes });
    if (type === "read") return this.#read(offsetBytes, endBytes);
    return this.#allocation(offsetBytes, endBytes, command.runsMax);
  }

  async #read(offsetBytes: number, endBytes: number): Promise<VolumeRead> {
    const buffers: Buffer[] = [];
    let at = offsetBytes;
    const add = (buffer: Buffer) => {
      buffers.push(buffer);
      at += buffer.length;
    };
    const addZerosTo = (toBytes: number) => {
      while (at < toBytes) add(zeros.subarray(0, Math.min(toBytes - at, zeros.length)));
    };
    for (const grain of this.#grainsIn(offsetBytes, endBytes)) {
      for (const { content, ...sectors } of await this.#volume.read(grain)) {
        const { fromBytes, toBytes } = byteRangeOf(grain, sectors);
        const first = Math.max(fromBytes, offsetBytes);
        const end = Math.min(toBytes, endBytes);
        if (first >= end) continue;
        if (typeof content === "string") return failed({ code: "lost", offsetBytes: first });
        addZerosTo(first);
        add(content.subarray(first - fromBytes, end - fromBytes));
      }
    }
    addZerosTo(endBytes);
    return { ok: true, buffers };
  }

  /** Unreadable ranges are reported as mapped, so that no host mistakes them for zeros. */
  #allocation(offsetBytes: number, endBytes: number, runsMax: number): VolumeAllocation {
    const runs: { lengthBytes: number; mapped: boolean }[] = [];
    let at = offsetBytes;
    const addTo = (toBytes: number, mapped: boolean) => {
      const lengthBytes = Math.min(toBytes, endBytes) - at;
      if (lengthBytes <= 0) return;
      const last = runs.at(-1);
      if (last?.mapped === mapped) last.lengthBytes += lengthBytes;
      else runs.push({ lengthBytes, mapped });
      at += lengthBytes;
    };
    for (const grain of this.#grainsIn(offsetBytes, endBytes)) {
      if (runs.length > runsMax) break;
      for (const sectors of this.#volume.look(grain)) {
        const { fromBytes, toBytes } = byteRangeOf(grain, sectors);
        addTo(fromBytes, false);
        addTo(toBytes, true);
      }
    }
    addTo(endBytes, false);
    return { ok: true, runs: runs.slice(0, runsMax) };
  }

  *#grainsIn(offsetBytes: number, endBytes: number): IterableIterator<StoppedGrain> {
    const endGrain = Math.ceil(endBytes / grainBytes);
    for (let first = Math.floor(offsetBytes / grainBytes); first < endGrain;) {
      const count = grainsToRunEnd(first, endGrain);
      yield* this.#volume.lookup(first, count);
      first += count;
    }
  }

  unit(): UnitRecord {
    return this.#unit;
  }

  /** Reservations and mode pages are kept in memory only. The unit stays write-protected. */
  async changeUnit(change: UnitChange): Promise<UnitChanged> {
    const { record, outcome } = changeUnit(this.#unit, change, [targetPort]);
    if (record !== this.#unit) {
      this.#unit = protectedUnit(record);
      await Promise.all([...this.#watchers].map((watcher) => watcher(this.#unit)));
    }
    return { ok: true, outcome };
  }

  async freshUnit(): Promise<{ ok: true; unit: UnitRecord }> {
    return { ok: true, unit: this.#unit };
  }

  watchUnit(watcher: UnitWatcher): { stop(): void } {
    this.#watchers.add(watcher);
    return { stop: () => this.#watchers.delete(watcher) };
  }

  ports(): readonly VolumePort[] {
    return [{ targetPort, state: "optimized" }];
  }

  async moveTo(): Promise<VolumeDone> {
    return { ok: true };
  }

  space(): VolumeSpace {
    return { usedBytes: 0, freeBytes: 0, poolUsedBytes: 0, poolBytes: 0 };
  }
}

function protectedUnit(record: UnitRecord): UnitRecord {
  return { ...record, mode: { ...record.mode, writeProtected: true } };
}

function byteRangeOf(
  { grain }: StoppedGrain,
  { firstSector, sectorCount }: { firstSector: number; sectorCount: number },
) {
  const fromBytes = grain * grainBytes + firstSector * sectorBytes;
  return { fromBytes, toBytes: fromBytes + sectorCount * sectorBytes };
}

function failed(fault: VolumeFault): { ok: false; fault: VolumeFault } {
  return { ok: false, fault };
}
