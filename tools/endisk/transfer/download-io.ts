import { statfsSync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { setGlobalProxyFromEnv } from "node:http";
import { addAbortSignal } from "node:stream";
import { proxyEnvFor } from "../../../brick/backup/store/proxy-io.ts";
import { isZero } from "../../../brick/is-zero.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { spaceOf } from "../../../brick/platform/linux/file-system-space.ts";
import { excerptOf, reasonOf } from "../../../brick/printable.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { UsageError } from "../command-line/options.ts";
import { requireFreeSpace } from "./destination-io.ts";
import { writeAll } from "./raw-target-io.ts";

/** An image can be checked only as a whole, so a URL or standard input goes to a file first. */

/** Where the copy of an image lies, how large it may be, and what to do if it does not fit. */
export interface Staging {
  readonly folder: string;
  readonly bytesMax: number;
  readonly advice: string;
}

/** Secret data stay in memory, of which bricks on this machine may need more at any time. */
export function stagingFor(isSecret = false): Staging {
  if (isSecret) {
    const advice =
      "with --encrypt, END puts no copy on a disk; save the image as a file of your own on a disk that you trust, and import that file";
    const { freeBytes } = spaceOf(statfsSync("/dev/shm"));
    const bytesMax = Math.floor(Math.min(freeBytes, process.availableMemory() / 2));
    return { folder: "/dev/shm", bytesMax, advice };
  }
  // /tmp is often in memory.
  const folder = process.env.TMPDIR || "/var/tmp";
  return { folder, bytesMax: Infinity, advice: "set TMPDIR to another folder" };
}

/** The URL without its login and query, which may be secret. Null if `source` is none. */
export function shownUrl(source: string): string | null {
  const url = /^https?:\/\//i.test(source) ? URL.parse(source) : null;
  return url && `${url.origin}${url.pathname}`;
}

/** The bytes of a URL, of ("-") standard input, or of a file that is `opened` already. */
export async function* partsOf(
  source: string,
  staging: Staging,
  signal: AbortSignal,
  opened?: FileHandle,
): AsyncIterable<Uint8Array> {
  if (source === "-" && process.stdin.isTTY) {
    throw new UsageError("- reads the image from standard input: pipe it into this command");
  }
  const local = source === "-" ? process.stdin : opened?.createReadStream();
  yield* local ? addAbortSignal(signal, local) : await bodyOf(source, staging, signal);
}

/** Copies the parts of `source` into an empty file. Rejects with a CommandError or a UsageError. */
export async function download(
  source: string,
  parts: AsyncIterable<Uint8Array>,
  { file, ...staging }: Staging & { file: FileHandle },
) {
  let [sizeBytes, dataBytes] = [0, 0];
  try {
    for await (const part of parts) {
      const bytes = Buffer.from(part);
      if (!isZero(bytes)) {
        dataBytes += bytes.length;
        if (dataBytes > staging.bytesMax) {
          const message = `the image does not fit into the ${sizeText(staging.bytesMax)} that ${staging.folder} can spare: ${staging.advice}`;
          throw new CommandError(exitCode.conflict, message);
        }
        await writeAll(file, bytes, sizeBytes);
      }
      sizeBytes += bytes.length;
    }
    await file.truncate(sizeBytes);
  } catch (error) {
    if (error instanceof CommandError || error instanceof UsageError) throw error;
    const name = source === "-" ? "standard input" : (shownUrl(source) ?? source);
    const what = `copying ${name} to ${staging.folder}`;
    const isFull = (error as NodeJS.ErrnoException).code === "ENOSPC";
    const why = `${excerptOf(reasonOf(error))}${isFull ? `; ${staging.advice}` : ""}`;
    const message = `${what} failed after ${sizeText(sizeBytes)}: ${why}`;
    throw new CommandError(exitCode.failed, message);
  }
}

async function bodyOf(source: string, { folder, advice }: Staging, signal: AbortSignal) {
  const url = new URL(source);
  const login = Buffer.from(decodeURIComponent(`${url.username}:${url.password}`));
  const headers = {
    "accept-encoding": "identity",
    ...(url.username && { authorization: `Basic ${login.toString("base64")}` }),
  };
  // fetch would ask for a tunnel to port 80 as well, which most proxies refuse.
  const restore = setGlobalProxyFromEnv(url.protocol === "https:" ? proxyEnvFor(url.origin) : {});
  const reply = await fetch(`${shownUrl(source)}${url.search}`, { headers, signal }).finally(
    restore,
  );
  if (reply.status !== 200) {
    const first = await reply.body?.getReader().read();
    throw new Error(`HTTP ${reply.status} ${Buffer.from(first?.value ?? [])}`);
  }
  const sizeBytes = Number(reply.headers.get("content-length"));
  requireFreeSpace(folder, sizeBytes, advice);
  return reply.body!;
}
