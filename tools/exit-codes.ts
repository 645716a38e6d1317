import type { AdminFault } from "../control/api/api.ts";

export const exitCode = {
  done: 0,
  failed: 1,
  usage: 2,
  unavailable: 3,
  notFound: 4,
  conflict: 5,
  refused: 6,
  inUse: 7,
  unhealthy: 8,
} as const;

export const exitCodeMeanings: Record<keyof typeof exitCode, string> = {
  done: "done",
  failed: "the command began and failed; its last line says why",
  usage: "an option or argument is wrong; nothing was done",
  unavailable: "the cluster is unavailable; retry, unless the change may have been carried out",
  notFound: "there is no such brick, volume, snapshot, host, project, repository, backup or mirror",
  conflict: "it exists already, or the present state or a quota forbids the change",
  refused: "a secret or token is wrong, missing, used up or expired, or others can read its file",
  inUse: "the data directory, an address, an image or a block device is in use",
  unhealthy: "a check found something wrong, or a rescue or restore is incomplete",
};

export const exitCodeHelp = Object.entries(exitCode).reduce(
  (text, [name, code]) => `${text}\n  ${code}  ${exitCodeMeanings[name as keyof typeof exitCode]}`,
  "\nExit codes:",
);

/** A brick ends with it to be started again. endisk-brick@.service has the same number. */
export const exitToRestart = 75;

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
  quota_exceeded: "conflict",
  sign_in: "refused",
  forbidden: "refused",
  refused: "refused",
  failed: "failed",
};

export function exitOfFault({ code }: AdminFault): number {
  return exitCode[exitCodesOfFaults[code] ?? "failed"];
}

/** Ends a command with a fault of the API, whose code `--json` shows. */
export class FaultError extends CommandError {
  readonly fault: AdminFault;
  constructor(fault: AdminFault) {
    super(exitOfFault(fault), fault.message);
    this.fault = fault;
  }
}
