import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { shortageInText } from "../../../brick/platform/shortages.ts";
import { printable } from "../../../brick/printable.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { type ProgramOptions, runProgram } from "../../linux/run-program-io.ts";
import { addRange, type Range } from "./data-ranges.ts";
import { driverOf, type ImageFormat } from "./image-checks.ts";
import { namelessFile } from "./local-disk-io.ts";
import { confined, type Sandbox } from "./sandbox-io.ts";

/** `qemu-img` reads and writes the image formats for END, and speaks iSCSI. */

const errorCharactersMax = 4096;
const reasonLinesMax = 3;

/** A disk as QEMU's block layer describes it: a driver and its options. */
export interface Drive extends Readonly<Record<string, unknown>> {
  /** An image that END has not made is opened only in here. */
  readonly sandbox?: Sandbox;
  /** The connection to the drive's NBD server. The program has it as `connectionFd`. */
  readonly connection?: Socket;
}

/** The first descriptor after those of the sandbox. */
export const connectionFd = 6;

export interface QemuDeps {
  readonly signal?: AbortSignal;
  /** Takes the data that are copied, and then again those that are checked. */
  progress?(doneBytes: number, totalBytes: number, isCheck?: boolean): void;
  /** The CHAP secret, if a drive is a volume. */
  readonly secret?: string;
}

/** A range of a drive, in bytes, as `qemu-img map` prints it. */
export interface Extent {
  readonly start: number;
  readonly length: number;
  readonly data: boolean;
  readonly zero: boolean;
  /** Its place in the image's file. Absent if it is compressed, or has none. */
  readonly offset?: number;
}

export interface DriveMap {
  readonly sizeBytes: number;
  /** The bytes that may be other than zeros. */
  readonly dataBytes: number;
  readonly ranges: readonly Range[];
}

/** Throws unless `qemu-img` is installed. */
export async function requireQemuImg(): Promise<void> {
  const { exit, stderr } = await runProgram("qemu-img", ["--version"]);
  if (exit === 0) return;
  const message = `cannot run qemu-img: ${reasonIn(stderr)}; run: apt install qemu-utils qemu-block-extra`;
  throw new CommandError(exitCode.failed, message);
}

/** `path` is absolute, so that it is never taken for a protocol, as "nbd:x" would be. */
export function imageDrive(path: string, format: ImageFormat): Drive {
  // QEMU would size some VHD files by their cylinders, which cuts off the disk's end.
  const size = format === "vhd" && { force_size_calc: "current_size" };
  return { driver: driverOf(format), ...size, file: { filename: path } };
}

/** `portal` is "HOST:PORT", and `host` the initiator's name, which is also its CHAP user. */
export function volumeDrive({
  portal,
  target,
  host,
}: Record<"portal" | "target" | "host", string>) {
  const login = { "initiator-name": host, user: host, "password-secret": "chap" };
  const file = { driver: "iscsi", transport: "tcp", portal, target, lun: 0, ...login };
  return { driver: "raw", file };
}

/** The drive as an argument of `qemu-img`. */
export function nameOf({ sandbox: _sandbox, connection: _connection, ...options }: Drive): string {
  return `json:${JSON.stringify(options)}`;
}

/** Runs `qemu-img` for its exit code and output. */
export async function askQemuImg(sandbox: Sandbox, args: string[], options?: ProgramOptions) {
  using start = confined(sandbox, ["qemu-img", ...args]);
  return await runProgram("setpriv", start.args, { ...options, files: start.files });
}

/** Visits all extents in order. */
export async function mapDrive(
  deps: QemuDeps,
  drive: Drive,
  visit?: (extent: Extent) => void,
): Promise<DriveMap> {
  const map = { sizeBytes: 0, dataBytes: 0, ranges: [] };
  await runQemu(deps, "qemu-img map", { drive, args: ["--output=json"] }, (line) => {
    for (const text of line.match(/\{.*?\}/g) ?? []) {
      const extent: Extent = JSON.parse(text);
      visit?.(extent);
      map.sizeBytes = extent.start + extent.length;
      if (extent.zero) continue;
      map.dataBytes += extent.length;
      addRange(map.ranges, [extent.start, map.sizeBytes]);
    }
  });
  return map;
}

/** The last lines that differ: libiscsi prints one for each retry, and QEMU its own after them. */
export function reasonIn(stderr: string): string {
  if (/Unknown (?:driver|protocol) 'iscsi'/.test(stderr)) {
    return "qemu-img lacks its iSCSI driver; run: apt install qemu-block-extra";
  }
  const plain = stderr.replaceAll(/qemu-\w+: |\/proc\/\d+\/fd\/\d+\//g, "");
  const lines = plain.replaceAll(/'?json:\{.*\}'?/g, "the disk").match(/.+/g) ?? [];
  return printable([...new Set(lines)].slice(-reasonLinesMax).join("; "));
}

/**
 * Runs a program of QEMU on a drive, which precedes `args`, and settles only when it has ended.
 * Rejects with the signal's reason, or with a CommandError.
 */
export async function runQemu(
  { signal, secret = "-" }: QemuDeps,
  command: string,
  { drive, args, socketFolder }: { drive: Drive; args: readonly string[]; socketFolder?: string },
  onLine?: (line: string) => void,
): Promise<void> {
  signal?.throwIfAborted();
  // Every user can read a program's arguments, so the secret goes into a file.
  await using secretFile = await namelessFile(tmpdir());
  // The parser of an image has no use for the secret.
  await secretFile.write(drive.sandbox && !drive.connection ? "-" : secret);
  const own = [...command.split(" "), "--object", "secret,id=chap,file=/dev/fd/3", nameOf(drive)];
  const grants = { secretFd: secretFile.fd, socketFolder };
  using start = confined(drive.sandbox, [...own, ...args], grants);
  const [secretFd, imageFd = "ignore", rulesetFd = "ignore"] = start.files;
  const child = spawn("setpriv", start.args, {
    stdio: ["ignore", "pipe", "pipe", secretFd, imageFd, rulesetFd, drive.connection ?? "ignore"],
    signal,
    killSignal: "SIGKILL",
    // Ctrl-C is to reach this process alone, which then knows why qemu-img has ended.
    detached: true,
  });
  let errors = "";
  const keep = (text: unknown) => {
    errors = `${errors}${text}`.slice(-errorCharactersMax);
  };
  child.on("error", keep).stderr!.on("data", keep);
  createInterface(child.stdout!).on("line", (line) => onLine?.(line));
  const end = await new Promise((ended) => child.on("close", (exit, by) => ended(exit ?? by)));
  signal?.throwIfAborted();
  if (end === 0) return;
  const exit = shortageInText(errors) === null ? exitCode.failed : exitCode.conflict;
  throw new CommandError(exit, `${command} failed: ${reasonIn(errors) || end}`);
}
