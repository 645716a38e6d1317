import { getCompileCacheDir } from "node:module";
import { dirname } from "node:path";
import { Worker, type WorkerOptions } from "node:worker_threads";

/** Runs one of our files on a new thread, with the process's compile cache if there is one. */
export function startThread(file: URL, options: Omit<WorkerOptions, "argv">): Worker {
  const kept = getCompileCacheDir();
  // getCompileCacheDir returns the subfolder of this Node version.
  const folder = kept === undefined ? "" : dirname(kept);
  const start = new URL("./thread-start.js", import.meta.url);
  return new Worker(start, { ...options, argv: [file.href, folder] });
}
