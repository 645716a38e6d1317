import { spawn, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { UsageError } from "../../../tools/endisk/command-line/options.ts";
import { onCleanUp, runSync, waitSync } from "./clean-up-io.ts";
import { type DiskKind, diskTimings } from "./hardware.ts";

/** A block device with the timing of a real disk: a loop device over disk-model.c. */

const source = fileURLToPath(new URL("disk-model.c", import.meta.url));

/** Compiles the model into `folder`, and returns the program. */
export function buildDiskModel(folder: string): string {
  const program = join(folder, "disk-model");
  const fuse = ["-I/usr/include/fuse3", "-lfuse3"];
  const built = spawnSync("gcc", ["-O2", "-o", program, source, ...fuse], { encoding: "utf8" });
  if (built.status === 0) return program;
  throw new UsageError(`${built.error ?? built.stderr}\napt-get install gcc libfuse3-dev`);
}

export class ModelledDisk {
  readonly device: string;
  /** The process of the model. */
  readonly pid: number;
  readonly #control: string;

  /** The disk takes no time until `setTiming` is called. `cleanUp` removes it. */
  constructor(program: string, folder: string, sizeBytes: number, kind: DiskKind) {
    mkdirSync(folder);
    this.#control = join(folder, "control");
    const model = spawn(program, [folder, String(sizeBytes)], { stdio: "inherit" });
    this.pid = model.pid!;
    onCleanUp(() => model.kill("SIGKILL"));
    waitSync("the disk's model", () => existsSync(this.#control));
    onCleanUp(() => runSync("umount", "--lazy", folder));
    this.device = runSync("losetup", "--find", "--show", "--direct-io=on", join(folder, "disk"));
    const settings = `/sys/block/${basename(this.device)}`;
    const rotational = readFileSync(`${settings}/queue/rotational`);
    onCleanUp(() => {
      writeFileSync(`${settings}/queue/rotational`, rotational);
      runSync("losetup", "--detach", this.device);
      waitSync(`the end of ${this.device}`, () => !runSync("losetup").includes(folder));
    });
    writeFileSync(`${settings}/queue/rotational`, kind === "hdd" ? "1" : "0");
  }

  /** A factor of 0 makes the disk as fast as it can be. */
  setTiming(kind: DiskKind, factor: number): void {
    const timing = Float64Array.from(Object.values(diskTimings[kind]), (us) => us * factor);
    writeFileSync(this.#control, timing, { flag: "r+" });
  }

  counts() {
    const bytes = readFileSync(this.#control);
    const field = (at: number) => bytes.readDoubleLE(8 * at);
    const [flushes, busyUs, seeks] = [field(2), field(3), field(4)];
    return { readBytes: field(0), writtenBytes: field(1), flushes, busyUs, seeks };
  }

  mountNewExt4(folder: string): void {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    // Otherwise ext4 would write zeros to its tables while the bench measures.
    runSync("mkfs.ext4", "-q", "-b4096", "-Enodiscard,assume_storage_prezeroed=1", this.device);
    runSync("mount", this.device, folder);
    onCleanUp(() => runSync("umount", "--lazy", folder));
  }
}
