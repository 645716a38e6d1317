import { CommanderError } from "commander";
import { z } from "zod";
import { UnknownVersionError } from "../../../brick/format-versions.ts";
import { errorCodeOf } from "../../../brick/platform/linux/error-code-io.ts";
import { shortages } from "../../../brick/platform/shortages.ts";
import { printableJson } from "../../../brick/printable.ts";
import { SecretFileError } from "../../../control/api/api-secret-io.ts";
import { CommandError, exitCode, FaultError } from "../../exit-codes.ts";
import { BrickStartError } from "./brick-options.ts";
import { UsageError } from "./options.ts";

/** The one line and the exit code with which a failed command ends. */
export interface Failure {
  readonly text: string;
  readonly exit: number;
}

/** Turns any error of a command into text. */
export function failureOf(error: unknown): Failure {
  if (error instanceof CommanderError) {
    return { text: error.message.replace(/^error: /, ""), exit: exitCode.usage };
  }
  if (error instanceof UsageError) return { text: error.message, exit: exitCode.usage };
  if (error instanceof CommandError) return { text: error.message, exit: error.exit };
  if (error instanceof UnknownVersionError) return { text: error.message, exit: exitCode.failed };
  if (error instanceof SecretFileError) return { text: error.message, exit: exitCode.refused };
  if (error instanceof BrickStartError) return { text: error.message, exit: exitOfStart(error) };
  if (error instanceof z.ZodError) return { text: schemaFault(error), exit: exitCode.usage };
  return systemFailure(error) ?? ownFault(error);
}

/** The API's code for a failure that has none from the API. */
const codesOfExits: Readonly<Record<number, string>> = {
  [exitCode.usage]: "invalid",
  [exitCode.unavailable]: "unavailable",
  [exitCode.notFound]: "not_found",
  [exitCode.conflict]: "conflict",
  [exitCode.refused]: "refused",
  [exitCode.inUse]: "in_use",
  [exitCode.unhealthy]: "unhealthy",
};

/**
 * What a failed command prints to standard output: with `--json` an error in the API's form, and
 * else nothing. The arguments are searched, because the failure may be that they do not parse.
 */
export function failureOutput(args: readonly string[], error: unknown, failure: Failure): string {
  if (args.find((word) => word === "--json" || word === "--") !== "--json") return "";
  const { text: message, exit } = failure;
  const code = error instanceof FaultError ? error.fault.code : (codesOfExits[exit] ?? "failed");
  return `${printableJson({ error: { code, message, exit } })}\n`;
}

function exitOfStart(error: BrickStartError): number {
  switch (error.code) {
    case "invalid":
      return exitCode.usage;
    case "in_use":
      return exitCode.inUse;
    case "unavailable":
      return exitCode.unavailable;
    case "refused":
      return exitCode.refused;
    case "exists":
    case "no_space":
      return exitCode.conflict;
  }
}

/** The first error of a schema, as in "capacityBytes: Invalid input: expected number". */
export function schemaFault(error: z.ZodError): string {
  const { path, message } = error.issues[0]!;
  return path.length === 0 ? message : `${path.join(".")}: ${message}`;
}

/** The message and exit code for each errno. The message is printed after the path or address. */
const systemFaults: Readonly<Record<string, readonly [string, number]>> = {
  EADDRINUSE: ["is in use: stop what listens there, or choose another port", exitCode.inUse],
  EADDRNOTAVAIL: [
    "is not an address of this machine: choose one that `ip address` shows",
    exitCode.usage,
  ],
  ENOTFOUND: [
    "is not a host name that this machine knows: correct it, or give the IP address",
    exitCode.usage,
  ],
  EAI_AGAIN: [
    "cannot be looked up, no name server answers: try again, or give the IP address",
    exitCode.unavailable,
  ],
  EACCES: [
    "may not be used by this user: change its owner or mode, or choose another",
    exitCode.usage,
  ],
  EPERM: [
    "may not be used by this user: change its owner or mode, or choose another",
    exitCode.usage,
  ],
  ENOENT: ["does not exist", exitCode.usage],
  ENOTDIR: ["leads through a file that is not a directory: choose another path", exitCode.usage],
  EEXIST: ["exists and is not a directory: choose another path", exitCode.usage],
  EISDIR: ["is a directory, where a file is needed", exitCode.usage],
  ENAMETOOLONG: ["is too long for a path here: choose a shorter one", exitCode.usage],
  EFTYPE: [
    "is a link, a special file or too large, so END did not make it: put the real file there",
    exitCode.usage,
  ],
  EFOREIGN: [
    "leads through another user's link to what that user does not own: check it, and give the real path",
    exitCode.usage,
  ],
  ELOOP: ["has a loop of symbolic links", exitCode.usage],
  ...Object.fromEntries(
    Object.entries(shortages).map(([code, { cause, advice }]) => [
      code,
      [`is on a full file system${cause}: ${advice} and try again`, exitCode.conflict],
    ]),
  ),
  EFBIG: ["is on a file system that takes no file of this size", exitCode.conflict],
  EPIPE: ["was closed by its reader", exitCode.failed],
  EROFS: [
    "is on a read-only file system: choose another path, or mount it for writing",
    exitCode.conflict,
  ],
  EIO: ["cannot be read or written: its disk reports errors, see `dmesg`", exitCode.failed],
  EMFILE: ["cannot be opened, too many files are open: raise `ulimit -n`", exitCode.failed],
  ENFILE: ["cannot be opened, too many files are open on this machine", exitCode.failed],
};

/** Returns null for errors that are not the operating system's. */
function systemFailure(error: unknown): Failure | null {
  if (!(error instanceof Error)) return null;
  const code = errorCodeOf(error);
  const { syscall, path, address, port, hostname } = error as SystemError;
  if (code === "ERR_MODULE_NOT_FOUND" || code === "MODULE_NOT_FOUND") {
    const what = /^Cannot find (?:package|module) '[^']+'/.exec(error.message)?.[0] ?? "incomplete";
    return { text: `${what}: run \`npm ci\` where endisk is installed`, exit: exitCode.failed };
  }
  if (!/^E[A-Z0-9_]+$/.test(code) || code.startsWith("ERR_")) return null;
  // Node.js reports ENOENT for every mkdir that fails for an unknown reason.
  if (code === "ENOENT" && syscall === "mkdir") {
    const text = `${path} cannot be made, its file system may be read-only: choose another path`;
    return { text, exit: exitCode.conflict };
  }
  const isPrivilegedPort = syscall === "listen" && (code === "EACCES" || code === "EPERM");
  const shownPort = port === undefined || port < 0 ? "" : `:${port}`;
  const at = address?.includes(":") ? `[${address}]` : address;
  const where = path ?? hostname ?? (at === undefined ? null : `${at}${shownPort}`);
  if (isPrivilegedPort) {
    const text = `${where} may not be listened on by this user: choose a port above 1023`;
    return { text: `${text} (${code})`, exit: exitCode.usage };
  }
  const [what, exit] = systemFaults[code] ?? [null, exitCode.failed];
  // Fall back to the system's message, which has the error code, the call and often the path.
  if (what === null || where === null) return { text: firstLine(error.message), exit };
  return { text: `${where} ${what} (${code})`, exit };
}

interface SystemError extends NodeJS.ErrnoException {
  readonly address?: string;
  readonly port?: number;
  readonly hostname?: string;
}

/** Reports an unexpected error as a bug in END, with its stack trace. */
function ownFault(error: unknown): Failure {
  const trace = error instanceof Error ? (error.stack ?? error.message) : String(error);
  const text = `this is a bug in endisk; please report it with these lines:\n${trace}`;
  return { text, exit: exitCode.failed };
}

function firstLine(text: string): string {
  return text.split("\n")[0]!;
}
