import type { StoreFault } from "../../../brick/backup/store/backup-store.ts";
import { CommandError, exitCode } from "../command-line/exit-codes.ts";

const exits: Readonly<Record<StoreFault, number>> = {
  unreachable: exitCode.unavailable,
  denied: exitCode.refused,
  full: exitCode.conflict,
  locked: exitCode.conflict,
  unsupported: exitCode.conflict,
  wrong: exitCode.usage,
};

/** Carries out work on a repository in this process. What is wrong there ends the command. */
export async function openingStore<Result>(work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    // The classes come with libraries that most commands do not load.
    if (error.name === "StoreError" && "fault" in error) {
      throw new CommandError(exits[error.fault as StoreFault], error.message);
    }
    if (error.name === "DamagedBackupError") {
      throw new CommandError(exitCode.unhealthy, error.message);
    }
    if (error.name === "TargetSizeError") throw new CommandError(exitCode.conflict, error.message);
    throw error;
  }
}
