import { DiskError } from "../platform.ts";

/** Turns callbacks of node:fs into promises that reject with DiskError. */

type Done<T> = (error: NodeJS.ErrnoException | null, value: T) => void;

export function call<T = void>(act: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    act((error, value) => (error ? reject(toDiskError(error)) : resolve(value)));
  });
}

export function toDiskError(error: NodeJS.ErrnoException): DiskError {
  return new DiskError(error.code ?? "EIO", error.message);
}
