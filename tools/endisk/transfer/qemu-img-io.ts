import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { runProgram } from "../../linux/run-program-io.ts";
import { UsageError } from "../command-line/options.ts";
import {
  formatOfName,
  type ImageFormat,
  imageFault,
  imageInfo,
  kindOfSignature,
  signatureBytesMax,
} from "./image-checks.ts";

/** END has no code for image formats. `qemu-img` reads and writes them, and speaks iSCSI. */

const checkMsMax = 3_600_000;
const errorCharactersMax = 4096;
/** Exit codes of `qemu-img check`: sound, sound but wasting space, and a format without checks. */
const soundExits: readonly (number | null)[] = [0, 3, 63];

export const noSpaceText =
  "the image does not fit: the cluster is full, or the project's quota is used up; see `endisk status`";

export interface Login {
  /** "HOST:PORT". */
  readonly portal: string;
  readonly target: string;
  /** The initiator's name, which is also its CHAP user. */
  readonly host: string;
  readonly secret: string;
}

/** Throws unless `qemu-img` is installed. */
export async function requireQemuImg(): Promise<void> {
  if ((await runProgram("qemu-img", ["--version"])).exit === 0) return;
  const message = "qemu-img is not installed; run: apt install qemu-utils qemu-block-extra";
  throw new CommandError(exitCode.failed, message);
}

/**
 * Checks the image file or block device `file`, and returns its real path, format, virtual size
 * and the bytes that it takes on its disk.
 * @throws UsageError if it is damaged, in use, of an unknown format, or names other files.
 */
export async function inspectImage(file: string, given: ImageFormat | null) {
  const refusal = (why: string) => new UsageError(`cannot import ${file}: ${why}`);
  // An absolute path is never taken for an option or a protocol, as "nbd:x" would be.
  const path = fs.realpathSync(file);
  const stats = fs.statSync(path);
  if (!stats.isFile() && !stats.isBlockDevice()) throw refusal("it is neither a file nor a disk");
  const named = given ?? formatOfName(file) ?? (stats.isBlockDevice() ? "raw" : undefined);
  // Any file passes for raw, also a compressed image. So only ".img" is told by its content.
  if (named === undefined && extname(file) !== ".img") {
    throw refusal("its name does not tell its format; unpack it if it is packed, or give --format");
  }
  const found = await runProgram("qemu-img", [
    ...["info", "--output=json", ...(named ? ["-f", named] : []), path],
  ]);
  if (found.exit !== 0) throw refusal(reasonIn(found.stderr));
  const info = imageInfo.parse(JSON.parse(found.stdout));
  const isGuessedRaw = given === null && info.format === "raw" && stats.isFile();
  const kind = isGuessedRaw ? kindOfSignature(headOf(path)) : undefined;
  if (kind !== undefined) {
    throw refusal(
      `it is a ${kind} file, not a raw disk; unpack it if it is packed, or give --format`,
    );
  }
  const isPlainFile = (at: string) =>
    fs.lstatSync(at, { throwIfNoEntry: false })?.isFile() === true;
  const fault = imageFault(path, info, isPlainFile);
  if (fault !== null) throw refusal(fault);
  // Without this, the missing end of an interrupted download would be imported as zeros.
  const check = ["check", "-q", "-f", info.format, path];
  const checked = await runProgram("qemu-img", check, { timeoutMs: checkMsMax });
  if (!soundExits.includes(checked.exit)) {
    throw refusal(`it is damaged or incomplete (${reasonIn(checked.stderr)})`);
  }
  const storedBytes = info["actual-size"] ?? 0;
  return { path, format: info.format, sizeBytes: info["virtual-size"], storedBytes };
}

function headOf(path: string): Buffer {
  const head = Buffer.alloc(signatureBytesMax);
  const file = fs.openSync(path, "r");
  try {
    return head.subarray(0, fs.readSync(file, head));
  } finally {
    fs.closeSync(file);
  }
}

function reasonIn(stderr: string): string {
  const reason = stderr.trim().split("\n")[0]!.replace("qemu-img: ", "");
  if (!/Unknown (?:driver|protocol) 'iscsi'/.test(stderr)) return reason;
  return "qemu-img lacks its iSCSI driver; run: apt install qemu-block-extra";
}

/** The volume as `qemu-img` takes it behind `--image-opts`. None of the values has a comma. */
export function volumeOptions({ portal, target, host }: Login): string {
  const file = { driver: "iscsi", transport: "tcp", portal, target, lun: 0 };
  const login = { "initiator-name": host, user: host, "password-secret": "chap" };
  const options = Object.entries({ ...file, ...login }).map(([key, to]) => `file.${key}=${to}`);
  return ["driver=raw", ...options].join(",");
}

/**
 * Runs `qemu-img convert` with `args`, and reports the share that is done, from 0 to 1. Settles
 * only when the process has ended. Rejects with the signal's reason, or with a CommandError.
 */
export async function convert(
  args: readonly string[],
  secret: string,
  { signal, progress }: { signal: AbortSignal; progress(share: number): void },
): Promise<void> {
  signal.throwIfAborted();
  const secretFile = namelessFile(secret);
  const own = ["qemu-img", "convert", "-p", "--object", "secret,id=chap,file=/dev/fd/3", ...args];
  // The kernel ends qemu-img if this process is killed.
  const child = spawn("setpriv", ["--pdeathsig", "KILL", ...own], {
    stdio: ["ignore", "pipe", "pipe", secretFile],
    signal,
    killSignal: "SIGKILL",
    // Ctrl-C is to reach this process alone, which then knows why qemu-img has ended.
    detached: true,
  });
  fs.closeSync(secretFile);
  let errors = "";
  const keep = (text: unknown) => {
    errors = `${errors}${text}`.slice(-errorCharactersMax);
  };
  child.on("error", keep).stderr!.on("data", keep);
  child.stdout!.on("data", (bytes: Buffer) => {
    const percent = String(bytes)
      .match(/[\d.]+(?=\/100%)/g)
      ?.at(-1);
    if (percent !== undefined) progress(Number(percent) / 100);
  });
  const end = await new Promise((ended) => child.on("close", (exit, by) => ended(exit ?? by)));
  signal.throwIfAborted();
  if (end === 0) return;
  // libiscsi prints a line for each retry, so the reason comes last.
  const last = errors.trim().split("\n").at(-1)!;
  if (/while writing.*No space left/.test(last) && args.includes("--target-image-opts")) {
    throw new CommandError(exitCode.conflict, noSpaceText);
  }
  throw new CommandError(exitCode.failed, `qemu-img failed: ${reasonIn(last) || end}`);
}

/** Every user can read a program's arguments, so the secret goes into a file without a name. */
function namelessFile(text: string): number {
  const path = join(tmpdir(), `endisk-${randomBytes(8).toString("hex")}`);
  const file = fs.openSync(path, "wx", 0o600);
  fs.unlinkSync(path);
  fs.writeSync(file, text);
  return file;
}
