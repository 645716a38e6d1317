import type { StoreFault } from "../../../../brick/backup/store/backup-store.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";

const exits: Readonly<Record<StoreFault, number>> = {
  unreachable: exitCode.unavailable,
  denied: exitCode.refused,
  full: exitCode.conflict,
  locked: exitCode.conflict,
  unsupported: exitCode.conflict,
  wrong: exitCode.usage,
};

/** Runs `work` on a repository, and turns repository errors into the command's exit code. */
export async function openingStore<Result>(work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    // Match by name: importing the error classes would load libraries that few commands need.
    if (error.name === "StoreError" && "fault" in error) {
      throw new CommandError(exits[error.fault as StoreFault], error.message);
    }
    if (error.name === "DamagedBackupError") {
      throw new CommandError(exitCode.unhealthy, error.message);
    }
    throw error;
  }
}
