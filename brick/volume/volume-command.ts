import { totalBytes } from "../memory/parts.ts";
import { atomicBytesMax, compareBytesMax, copyBytesMax, orBytesMax } from "./limits.ts";
import type { CopySource, VolumeAllocation, VolumeDone, VolumeRead } from "./volume.ts";

export interface CopyCommand {
  readonly type: "copy";
  readonly source: CopySource;
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

/** A command that changes the volume; `Volume` says what each one does. */
export type VolumeChange =
  | { readonly type: "write"; readonly offsetBytes: number; readonly data: readonly Buffer[] }
  | { readonly type: "writeAtomic"; readonly offsetBytes: number; readonly data: readonly Buffer[] }
  | { readonly type: "orWrite"; readonly offsetBytes: number; readonly data: readonly Buffer[] }
  | {
      readonly type: "compareAndWrite";
      readonly offsetBytes: number;
      readonly compare: readonly Buffer[];
      readonly data: readonly Buffer[];
    }
  | { readonly type: "unmap"; readonly offsetBytes: number; readonly lengthBytes: number }
  | CopyCommand;

/**
 * A volume command as plain data. The same type is used at the portal that receives it, during
 * forwarding, and at the gateway that executes it.
 */
export type VolumeCommand =
  | { readonly type: "read"; readonly offsetBytes: number; readonly lengthBytes: number }
  | {
      readonly type: "allocation";
      readonly offsetBytes: number;
      readonly lengthBytes: number;
      readonly runsMax: number;
    }
  | VolumeChange;

/** A command's result. Only reads and GET LBA STATUS return more than a `VolumeDone`. */
export type VolumeResult = VolumeDone | VolumeRead | VolumeAllocation;

/** Convenience methods that build each command. `Caller` identifies who issued it. */
export abstract class VolumeCommands<Caller> {
  abstract run(command: VolumeCommand, caller?: Caller): Promise<VolumeResult>;

  read(offsetBytes: number, lengthBytes: number, caller?: Caller): Promise<VolumeRead> {
    return this.run({ type: "read", offsetBytes, lengthBytes }, caller) as Promise<VolumeRead>;
  }

  allocation(
    offsetBytes: number,
    lengthBytes: number,
    runsMax: number,
    caller?: Caller,
  ): Promise<VolumeAllocation> {
    const command = { type: "allocation", offsetBytes, lengthBytes, runsMax } as const;
    return this.run(command, caller) as Promise<VolumeAllocation>;
  }

  write(offsetBytes: number, data: readonly Buffer[], caller?: Caller): Promise<VolumeDone> {
    return this.run({ type: "write", offsetBytes, data }, caller);
  }

  writeAtomic(offsetBytes: number, data: readonly Buffer[], caller?: Caller): Promise<VolumeDone> {
    return this.run({ type: "writeAtomic", offsetBytes, data }, caller);
  }

  orWrite(offsetBytes: number, data: readonly Buffer[], caller?: Caller): Promise<VolumeDone> {
    return this.run({ type: "orWrite", offsetBytes, data }, caller);
  }

  compareAndWrite(
    offsetBytes: number,
    compare: readonly Buffer[],
    data: readonly Buffer[],
    caller?: Caller,
  ): Promise<VolumeDone> {
    return this.run({ type: "compareAndWrite", offsetBytes, compare, data }, caller);
  }

  unmap(offsetBytes: number, lengthBytes: number, caller?: Caller): Promise<VolumeDone> {
    return this.run({ type: "unmap", offsetBytes, lengthBytes }, caller);
  }

  copyFrom(
    source: CopySource,
    offsetBytes: number,
    lengthBytes: number,
    caller?: Caller,
  ): Promise<VolumeDone> {
    return this.run({ type: "copy", source, offsetBytes, lengthBytes }, caller);
  }
}

/** The length of the command's range, in bytes. */
export function commandBytes(command: VolumeCommand): number {
  return "data" in command ? totalBytes(command.data) : command.lengthBytes;
}

/** Whether the command exceeds its size limit, or its compare and write lengths differ. */
export function isTooLong(command: VolumeCommand, lengthBytes: number): boolean {
  switch (command.type) {
    case "compareAndWrite":
      return totalBytes(command.compare) !== lengthBytes || lengthBytes > compareBytesMax;
    case "writeAtomic":
      return lengthBytes > atomicBytesMax;
    case "orWrite":
      return lengthBytes > orBytesMax;
    case "copy":
      return lengthBytes > copyBytesMax;
    default:
      return false;
  }
}
