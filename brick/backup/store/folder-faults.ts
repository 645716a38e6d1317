import { errorCodeOf } from "../../platform/linux/error-code-io.ts";
import { isShortage, shortages } from "../../platform/shortages.ts";
import { StoreError, type StoreFault } from "./backup-store.ts";

/** Maps system error codes to a store fault and advice for the user. */
const faults: Readonly<Record<string, readonly [StoreFault, string]>> = {
  EACCES: ["denied", "permission denied: change the owner or mode of the folder"],
  EPERM: ["denied", "permission denied: change the owner or mode of the folder"],
  EROFS: [
    "denied",
    "its file system is read-only: mount it for writing; bricks that systemd runs cannot write below /usr, /boot or /etc",
  ],
  ENOTDIR: ["wrong", "a part of the path is a file or a symbolic link, where a folder belongs"],
  ELOOP: ["wrong", "it is a symbolic link, which END does not follow: remove it"],
  EISDIR: ["wrong", "there is a folder of that name"],
  ENAMETOOLONG: ["wrong", "the path is too long"],
  EIO: ["unreachable", "its disk reports errors: see `dmesg`"],
  ESTALE: ["unreachable", "the file server has lost it: mount it again"],
};

/** Turns the system's error into a StoreError that names the path. */
export function folderFault(path: string, cause: unknown): StoreError {
  if (cause instanceof StoreError) return cause;
  const code = errorCodeOf(cause, path);
  const [fault, text] = isShortage(code)
    ? ([
        "full",
        `its file system is full${shortages[code].cause}: ${shortages[code].advice}`,
      ] as const)
    : (faults[code] ?? ["unreachable", String((cause as Error).message)]);
  return new StoreError(fault, `${path}: ${text}${code && ` (${code})`}`, { cause });
}

/** The system error code, such as "ENOENT", or "" for other errors. */
export function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException | null)?.code ?? "";
}

/** Returns null if the file does not exist. */
export async function orNull<T>(found: Promise<T>): Promise<T | null> {
  try {
    return await found;
  } catch (error) {
    ignoring("ENOENT")(error);
    return null;
  }
}

/** Returns an error handler that rethrows all errors but those with these codes. */
export function ignoring(...codes: readonly string[]): (error: unknown) => void {
  return (error) => {
    if (!codes.includes(codeOf(error))) throw error;
  };
}
