import { type VolumeRecord, volumeByUuid } from "../../cluster/cluster-state.ts";
import { sectorBytes } from "../../sizes.ts";
import type { VolumeFault } from "../volume.ts";
import {
  type CopyCommand,
  commandBytes,
  isTooLong,
  type VolumeCommand,
  type VolumeResult,
} from "../volume-command.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import { mayCarry } from "./copy-carrier.ts";
import { type Origin, unavailable } from "./operation.ts";

export const tooLong = unavailable("the range is longer than one command may be");

/** A command that has reached its gateway, and has yet to pass the arrival gates (gates.ts). */
export class Arrival {
  readonly attached: AttachedVolume;
  readonly command: VolumeCommand;
  readonly origin: Origin;
  readonly lengthBytes: number;
  readonly resolve: (result: VolumeResult | Promise<VolumeResult>) => void;
  gate = null;
  readonly #start: (arrival: Arrival) => void;

  constructor(
    attached: AttachedVolume,
    command: VolumeCommand,
    origin: Origin,
    resolve: (result: VolumeResult | Promise<VolumeResult>) => void,
    start: (arrival: Arrival) => void,
  ) {
    this.attached = attached;
    this.command = command;
    this.origin = origin;
    this.lengthBytes = commandBytes(command);
    this.resolve = resolve;
    this.#start = start;
  }

  get takesSpace(): boolean {
    const { type } = this.command;
    return type !== "read" && type !== "unmap" && type !== "allocation" && this.lengthBytes > 0;
  }

  /** The bytes that count towards a limit on bandwidth. A change of the map alone moves none. */
  movedBytes(): number {
    const { attached, command } = this;
    const moves =
      command.type === "copy"
        ? mayCarry(attached, command, sourceVolume(attached, command))
        : command.type !== "unmap" && command.type !== "allocation";
    return moves ? this.lengthBytes : 0;
  }

  boundsFault(): VolumeFault | null {
    const { attached, command, lengthBytes } = this;
    if (isTooLong(command, lengthBytes)) return tooLong;
    const fault = command.type === "copy" ? sourceFault(attached, command) : null;
    return fault ?? rangeFault(attached, command.offsetBytes, lengthBytes);
  }

  begin(): void {
    this.#start(this);
  }

  fail(fault: VolumeFault): void {
    this.resolve({ ok: false, fault });
  }
}

/** Validates a range. It may come from another brick, so a bad one must not crash this one. */
export function rangeFault(
  attached: AttachedVolume,
  offsetBytes: number,
  lengthBytes: number,
): VolumeFault | null {
  if (attached.isEnded()) return attached.endFault();
  return outside(offsetBytes, lengthBytes, attached.record.sizeBytes);
}

export function sourceVolume(
  attached: AttachedVolume,
  { source }: CopyCommand,
): VolumeRecord | undefined {
  return volumeByUuid(attached.state(), source.uuid);
}

function sourceFault(attached: AttachedVolume, copy: CopyCommand): VolumeFault | null {
  const volume = sourceVolume(attached, copy);
  if (volume === undefined) return { code: "deleted" };
  return outside(copy.source.offsetBytes, copy.lengthBytes, volume.sizeBytes);
}

function outside(offsetBytes: number, lengthBytes: number, sizeBytes: number): VolumeFault | null {
  const whole = offsetBytes % sectorBytes === 0 && lengthBytes % sectorBytes === 0;
  const inside = offsetBytes >= 0 && lengthBytes >= 0 && offsetBytes + lengthBytes <= sizeBytes;
  return whole && inside ? null : { code: "out_of_range", sizeBytes };
}
