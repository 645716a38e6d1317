import { DiskError } from "../platform.ts";
import { errorCodeOf } from "./error-code-io.ts";

/** Turns callbacks of node:fs into promises that reject with DiskError. */

type Done<T> = (error: NodeJS.ErrnoException | null, value: T) => void;

export function call<T = void>(act: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    act((error, value) => (error ? reject(toDiskError(error)) : resolve(value)));
  });
}

export function toDiskError(error: NodeJS.ErrnoException): DiskError {
  const code = errorCodeOf(error) || "EIO";
  const message = error.message.replaceAll(error.code ?? code, code);
  return new DiskError(code, withoutHeldFolder(message));
}

/** Makes the paths in a message relative, where they lead through held-folder-io.ts. */
export function withoutHeldFolder(message: string): string {
  return message.replaceAll(/\/proc\/\d+\/fd\/\d+\//g, "");
}
