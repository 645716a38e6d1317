import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cFunction } from "../../../brick/platform/linux/c-function.ts";
import { printable } from "../../../brick/printable.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { runProgram } from "../../linux/run-program-io.ts";
import { namelessFile } from "./local-disk-io.ts";
import { networkFilterCode } from "./network-filter.ts";

/**
 * A crafted image may take over the program that parses it. So Landlock lets that program open only
 * the image and the system's programs, and write no file. A seccomp filter takes its network away.
 * Neither guards a file's mode, so root also hands the program to a user who owns nothing. None of
 * this needs a namespace, which containers refuse.
 */

export interface Sandbox {
  /** The open image. The program has it at `passedImagePath`. */
  readonly imageFd: number;
  /** The files that it may read by their names. The image is the first. */
  readonly paths: readonly string[];
  readonly hasLandlock: boolean;
  readonly hasSpareUser: boolean;
  readonly hasNetwork: boolean;
}

/** What one run needs besides the image. */
export interface Grants {
  /** The program has it as descriptor 3. */
  readonly secretFd?: number;
  /** An empty folder, in which it may make a socket. */
  readonly socketFolder?: string | undefined;
}

export const passedImagePath = "/dev/fd/4";
/** Debian reserves this number, and gives it to no account. Daemons may share that of `nobody`. */
const spareId = 65533;
/** The image may be private. Landlock keeps the capability from all other files. */
const asSpareUser = [
  ...[`--reuid=${spareId}`, `--regid=${spareId}`, "--clear-groups"],
  ...["--inh-caps=-all,+dac_read_search", "--ambient-caps=+dac_read_search"],
];
const systemPaths = [
  ...["/usr", "/bin", "/lib", "/lib64", "/dev/urandom"],
  ...["ld.so.cache", "hosts", "nsswitch.conf", "resolv.conf"].map((name) => `/etc/${name}`),
];

/** The numbers of landlock(7), which are the same on all processors. */
const [createRuleset, addRule, restrictSelf] = [444, 445, 446];
const right = { execute: 1, writeFile: 2, readFile: 4, makeSocket: 512 } as const;
/** Each version of Landlock can deny more: most, then links, truncation, and named sockets. */
const rightsSince = { 1: 0x1fff, 2: 0x2000, 3: 0x4000, 9: 0x10000 };
/** Signals and abstract sockets. */
const scopesSince = { 6: 3 };
const pathOnly = 0o10000000;
const create = cFunction("long syscall(long call, void *ruleset, size_t bytes, long flags)");
const add = cFunction("long syscall(long call, long ruleset, long kind, void *rule, long flags)");
/** Node.js runs no code between fork and exec, and `setpriv` knows Landlock only from 2.40 on. */
const enterLandlock = `syscall(${restrictSelf}, 5, 0) and die "Landlock: $!\\n";`;
const execute = 'exec { $ARGV[0] } @ARGV; die "$ARGV[0]: $!\\n"';
const leaveNetwork = networkFilterCode();

/**
 * The tightest sandbox in which QEMU starts and can open all its files. A kernel may lack Landlock,
 * a container the capability, and a file server may refuse the spare user. `note` is told of that.
 */
export async function sandboxFor(
  image: Pick<Sandbox, "imageFd" | "paths">,
  note: (text: string) => void,
): Promise<Sandbox> {
  const isRoot = process.geteuid?.() === 0;
  // The folder for the CHAP secret may be on a file server too.
  await using secretFile = await namelessFile(tmpdir());
  const script = 'for path; do : <"$path" || exit; done; exec qemu-img --version';
  const trial = ["sh", "-c", script, "sh", "/dev/fd/3", ...image.paths];
  let fault = "";
  const choices = (isPossible: boolean) => (isPossible ? [true, false] : [false]);
  const tightestFirst = choices(landlockVersion() > 0).flatMap((hasLandlock) =>
    choices(leaveNetwork !== null).flatMap((isOffline) =>
      choices(isRoot).map((hasSpareUser) => ({
        hasLandlock,
        hasSpareUser,
        hasNetwork: !isOffline,
      })),
    ),
  );
  for (const parts of tightestFirst) {
    const sandbox = { ...image, ...parts };
    using start = confined(sandbox, trial, { secretFd: secretFile.fd });
    const { exit, stderr } = await runProgram("setpriv", start.args, start);
    if (exit !== 0) {
      fault = printable(stderr.trim());
      continue;
    }
    const { hasLandlock, hasSpareUser, hasNetwork } = parts;
    if (!hasLandlock) note("qemu-img can read all your files: Landlock cannot confine it here");
    if (hasNetwork) note("qemu-img can use the network: seccomp cannot confine it here");
    if (isRoot && !hasSpareUser) note("qemu-img runs as root: no other user can open its files");
    return sandbox;
  }
  throw new CommandError(exitCode.failed, `cannot start qemu-img with the image: ${fault}`);
}

/**
 * The arguments with which `setpriv` runs a command, and its descriptors from 3 on. The kernel ends
 * the command if this process is killed.
 */
export function confined(sandbox: Sandbox | undefined, command: string[], grants: Grants = {}) {
  const args = ["--pdeathsig", "KILL"];
  const files: (number | "ignore")[] = [grants.secretFd ?? "ignore"];
  const ruleset = sandbox?.hasLandlock ? rulesetFor(sandbox, grants) : null;
  if (sandbox?.hasSpareUser) {
    args.push(...asSpareUser);
    if (grants.socketFolder) fs.chownSync(grants.socketFolder, spareId, spareId);
  }
  if (sandbox) {
    // The environment may have a token.
    args.push("--no-new-privs", "env", "-i", `PATH=${process.env.PATH ?? "/usr/bin:/bin"}`);
    files.push(sandbox.imageFd);
  }
  if (ruleset !== null) files.push(ruleset);
  const steps = [ruleset !== null && enterLandlock, sandbox?.hasNetwork === false && leaveNetwork];
  if (steps.some(Boolean)) args.push("perl", "-e", [...steps.filter(Boolean), execute].join(" "));
  const close = () => void (ruleset !== null && fs.closeSync(ruleset));
  return { args: [...args, ...command], files, [Symbol.dispose]: close };
}

/** Below 1 if the kernel lacks Landlock, or a container hides it. */
export function landlockVersion(): number {
  return Number(create?.(createRuleset, null, 0, 1) ?? -1);
}

function rulesetFor({ imageFd, paths }: Sandbox, { secretFd, socketFolder }: Grants): number {
  const version = landlockVersion();
  const known = (bits: Record<number, number>) =>
    Object.entries(bits).reduce((all, [since, bit]) => (version < +since ? all : all | bit), 0);
  // files[8] network[8] scopes[8]
  const denied = BigUint64Array.from([known(rightsSince), 0, known(scopesSince)], BigInt);
  const ruleset = Number(create!(createRuleset, denied, denied.byteLength, 0));
  if (ruleset < 0) throw new Error("the kernel has refused a Landlock ruleset");
  // rights[8] descriptor[4]. A rule that fails allows nothing.
  const allow = (fd: number, rights: number) =>
    add!(addRule, ruleset, 1, Int32Array.of(rights, 0, fd), 0);
  const allowPath = (path: string, rights: number) => {
    if (!fs.existsSync(path)) return;
    const fd = fs.openSync(path, pathOnly);
    allow(fd, rights);
    fs.closeSync(fd);
  };
  for (const path of [...systemPaths, ...qemuPaths()])
    allowPath(path, right.readFile | right.execute);
  // QEMU tries its file locks there.
  allowPath("/dev/null", right.readFile | right.writeFile);
  // In this process, that path is another file.
  for (const path of paths) if (path !== passedImagePath) allowPath(path, right.readFile);
  for (const fd of [imageFd, secretFd]) if (fd !== undefined) allow(fd, right.readFile);
  if (socketFolder) allowPath(socketFolder, right.makeSocket);
  return ruleset;
}

/** A QEMU outside /usr, with its libraries. */
function qemuPaths(): string[] {
  return (process.env.PATH?.split(":") ?? [])
    .flatMap((folder) => ["qemu-img", "qemu-nbd"].map((name) => join(folder, name)))
    .filter((path) => fs.existsSync(path))
    .flatMap((path) => [path, join(fs.realpathSync(path), "../../lib")]);
}
