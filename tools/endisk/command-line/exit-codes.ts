import type { AdminFault } from "../../../control/api/api.ts";

/** What the exit code of every command means; docs/operations.md has the same table. */
export const exitCode = {
  done: 0,
  /** The command failed; its last line says why. */
  failed: 1,
  /** An option or argument is wrong; nothing was done. */
  usage: 2,
  /** The cluster, or enough of it, cannot be reached now: trying again may help. */
  unavailable: 3,
  /** No brick or volume of that name or number. */
  notFound: 4,
  /** It exists already, or its state does not allow the change. */
  conflict: 5,
  /** Not a member of this cluster: wrong or missing secret, or a spent token. */
  refused: 6,
  /** The data directory is used by another process. */
  inUse: 7,
  /** `status --check` and the like found a problem, or `rescue` could not give everything back. */
  unhealthy: 8,
} as const;

export const exitCodeHelp = `
Exit codes: 0 done, 1 failed, 2 wrong option, 3 cluster not reachable now, 4 not found,
5 conflict with the present state, 6 refused (secret or token), 7 data directory or address in use,
8 \`status --check\` or a test of a repository found something wrong, or \`rescue\` or
\`backup restore\` could not give everything back.`;

/** Ends a command with a message and an exit code, without a stack trace. */
export class CommandError extends Error {
  override readonly name = "CommandError";
  readonly exit: number;
  constructor(exit: number, message: string) {
    super(message);
    this.exit = exit;
  }
}

const exitCodesOfFaults: Record<AdminFault["code"], keyof typeof exitCode> = {
  invalid: "usage",
  too_large: "usage",
  unavailable: "unavailable",
  too_many: "unavailable",
  not_found: "notFound",
  exists: "conflict",
  conflict: "conflict",
  no_space: "conflict",
  sign_in: "refused",
  forbidden: "refused",
  refused: "refused",
  failed: "failed",
};

export function exitOfFault({ code }: AdminFault): number {
  return exitCode[exitCodesOfFaults[code] ?? "failed"];
}
