import { spawn } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import type { Duplex } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { outputOf, runProgram } from "../../linux/run-program-io.ts";
import { heldPath, namelessFile } from "../transfer/local-disk-io.ts";
import { reasonIn } from "../transfer/qemu-img-io.ts";
import type { Disk } from "./cached-disk.ts";
import { mountTable } from "./mount-folder-io.ts";
import { serveNbd } from "./nbd-server.ts";

/**
 * QEMU shows a disk as two files, through FUSE. One is read-only. The other takes the writes with
 * which a file system replays its journal, and keeps them in a file without a name.
 *
 *     this process ──NBD──▶ qemu-storage-daemon ──┬─▶ image
 *                                                 └─▶ qcow2 ──▶ overlay ──▶ loop device
 */

const daemon = "qemu-storage-daemon";
const lookEveryMs = 10;

export async function requireDaemon(): Promise<void> {
  for (const program of [daemon, "qemu-img"]) {
    if ((await runProgram(program, ["--version"])).exit === 0) continue;
    const message = `cannot run ${program}; run: apt install qemu-utils qemu-system-common`;
    throw new CommandError(exitCode.failed, message);
  }
}

/** Both files work until `signal` or this process ends. `onEnd` hears if QEMU ends before that. */
export async function showAsFiles(
  disk: Disk,
  { image, overlay }: { image: string; overlay: string },
  { signal, onEnd }: { signal: AbortSignal; onEnd(error: Error): void },
): Promise<void> {
  await using writes = await namelessFile(tmpdir());
  const create = ["create", "-f", "qcow2", heldPath(writes), String(disk.sizeBytes)];
  await outputOf(runProgram, "qemu-img", create);
  const file = { driver: "file", filename: "/dev/fd/4", locking: "off" };
  const nodes = [
    { "node-name": "image", driver: "nbd", "read-only": true, server: { type: "fd", str: "3" } },
    {
      "node-name": "overlay",
      driver: "qcow2",
      backing: "image",
      file,
      cache: { "no-flush": true },
    },
  ];
  const args = nodes.flatMap((node) => ["--blockdev", JSON.stringify(node)]);
  for (const [id, mountpoint] of Object.entries({ image, overlay })) {
    fs.writeFileSync(mountpoint, "", { flag: "wx", mode: 0o600 });
    const access = { writable: id === "overlay", "allow-other": "off" };
    const shown = { type: "fuse", id, "node-name": id, mountpoint, ...access };
    args.push("--export", JSON.stringify(shown));
  }
  const child = spawn("setpriv", ["--pdeathsig", "KILL", daemon, ...args], {
    stdio: ["ignore", "ignore", "pipe", "pipe", writes.fd],
    signal,
    killSignal: "SIGKILL",
    // After Ctrl-C, it must still serve the file systems while they are unmounted.
    detached: true,
  });
  serveNbd(child.stdio[3] as Duplex, disk);
  let errors = "";
  let failure: Error | null = null;
  const keep = (text: unknown) => {
    errors = `${errors}${text}`.slice(-4096);
  };
  child.on("error", keep).stderr!.on("data", keep);
  child.on("close", (exit, by) => {
    const why = reasonIn(errors.replaceAll(`${daemon}: `, "")) || (exit ?? by);
    failure = new CommandError(exitCode.failed, `${daemon} has ended: ${why}`);
    if (!signal.aborted) onEnd(failure);
  });
  while (!mountTable().some(({ point }) => point === overlay)) {
    await sleep(lookEveryMs);
    if (failure !== null) throw failure;
  }
}
