import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { gunzipSync, gzipSync } from "node:zlib";
import type { PackedFiles } from "./page-packer-io.ts";

/**
 * Every brick serves the dashboard, and END has no build step. So a brick bundles and compresses
 * the sources in page/ when the first browser asks, and then serves them from memory.
 */

export interface PageFile {
  readonly type: string;
  /** The value of the cache-control header. */
  readonly caching: string;
  /** Compressed by gzip. */
  readonly gzip: Buffer;
}

const packer = fileURLToPath(new URL("page-packer-io.ts", import.meta.url));
const packedBytesMax = 4 * 1024 * 1024;
/** Matches the paths that the page routes in the browser, such as /volumes/disk0. */
const placePattern = /^\/(?:[\w-][\w.%:-]*(?:\/[\w-][\w.%:-]*){0,7})?\/?$/;

let packed: Promise<ReadonlyMap<string, PageFile>> | null = null;

/**
 * Returns the dashboard file at a URL path (without query), or null. Page routes get index.html, so
 * the caller must match its own routes first. The first call bundles the files, which takes a few
 * tenths of a second.
 */
export async function pageFile(path: string): Promise<PageFile | null> {
  packed ??= packPage();
  let files: ReadonlyMap<string, PageFile>;
  try {
    files = await packed;
  } catch (error) {
    // Do not cache the failure: it may come from a temporary shortage of memory or processes.
    packed = null;
    throw error;
  }
  if (path.startsWith("/page/")) return files.get(path) ?? null;
  return placePattern.test(path) ? seenFrom(path, files.get("/index.html")!) : null;
}

/** Makes the links of index.html relative to `path`, since a proxy may serve it under any other. */
function seenFrom(path: string, index: PageFile): PageFile {
  const up = "../".repeat(path.split("/").length - 2);
  const html = plainBytes(index).toString().replaceAll('"/page/', `"${up}page/`);
  return { ...index, gzip: gzipSync(html) };
}

/** Decompresses a file for a client that does not accept gzip. */
export function plainBytes({ gzip }: PageFile): Buffer {
  return gunzipSync(gzip);
}

async function packPage(): Promise<ReadonlyMap<string, PageFile>> {
  const text = await new Promise<string>((resolve, reject) => {
    const options = { maxBuffer: packedBytesMax };
    execFile(process.execPath, ["--no-warnings", packer], options, (error, output) => {
      if (error === null) resolve(output);
      else reject(new Error("the dashboard's files could not be prepared", { cause: error }));
    });
  });
  const files = Object.entries(JSON.parse(text) as PackedFiles);
  return new Map(
    files.map(([path, { type, gzip }]) => {
      const caching = path.startsWith("/page/") ? "max-age=31536000, immutable" : "no-cache";
      return [path, { type, caching, gzip: Buffer.from(gzip, "base64") }];
    }),
  );
}
