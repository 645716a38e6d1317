import type { FileHandle } from "node:fs/promises";
import { setGlobalProxyFromEnv } from "node:http";
import { addAbortSignal } from "node:stream";
import { proxyEnvFor } from "../../../brick/backup/store/proxy-io.ts";
import { isZero } from "../../../brick/is-zero.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { excerptOf, reasonOf } from "../../../brick/printable.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { UsageError } from "../command-line/options.ts";
import { requireFreeSpace } from "./destination-io.ts";
import { writeAll } from "./raw-target-io.ts";

/** An image can be checked only as a whole, so a URL or standard input goes to a file first. */

/** /tmp is often in memory. */
export const downloadFolder = () => process.env.TMPDIR || "/var/tmp";

/** The URL without its login and query, which may be secret. Null if `source` is none. */
export function shownUrl(source: string): string | null {
  const url = /^https?:\/\//i.test(source) ? URL.parse(source) : null;
  return url && `${url.origin}${url.pathname}`;
}

/**
 * Copies a URL, ("-") standard input, or a file that is `opened` already into an empty file.
 * Rejects with a CommandError.
 */
export async function download(
  source: string,
  file: FileHandle,
  signal: AbortSignal,
  opened?: FileHandle,
) {
  if (source === "-" && process.stdin.isTTY) {
    throw new UsageError("- reads the image from standard input: pipe it into this command");
  }
  let sizeBytes = 0;
  try {
    const local = source === "-" ? process.stdin : opened?.createReadStream();
    const parts = local ? addAbortSignal(signal, local) : await bodyOf(source, signal);
    for await (const part of parts) {
      const bytes = Buffer.from(part);
      if (!isZero(bytes)) await writeAll(file, bytes, sizeBytes);
      sizeBytes += bytes.length;
    }
    await file.truncate(sizeBytes);
  } catch (error) {
    if (error instanceof CommandError) throw error;
    const name = source === "-" ? "standard input" : (shownUrl(source) ?? source);
    const what = `copying ${name} to ${downloadFolder()} (TMPDIR)`;
    const message = `${what} failed after ${sizeText(sizeBytes)}: ${excerptOf(reasonOf(error))}`;
    throw new CommandError(exitCode.failed, message);
  }
}

async function bodyOf(source: string, signal: AbortSignal) {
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
  requireFreeSpace(downloadFolder(), sizeBytes, "set TMPDIR to another folder");
  return reply.body!;
}
