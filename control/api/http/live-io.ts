import type { ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { constants, createGzip, type Gzip } from "node:zlib";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { type Grouped, oldestOfBusiest } from "../../../brick/rpc/eviction.ts";
import type { Live } from "../resources/cluster-resources.ts";
import { mergePatchOf } from "./merge-patch.ts";

/**
 * Sends the state of the cluster to every open dashboard, as server-sent events (HTML standard,
 * §9.2): first all of it, then every two seconds what has changed. The brick gathers it once for
 * all of them, and not at all while no dashboard is open.
 */

const changesEveryMs = 2000;
/** A further watcher evicts one of the account that has the most. */
export const watchersMax = 64;
/** A browser with more unsent bytes than this is disconnected. It reconnects automatically. */
export const unsentBytesMax = 8 * 1024 * 1024;
/** Use a small gzip window, because each open dashboard has its own compressor (about 50 KiB). */
const compression = { windowBits: 13, memLevel: 5, flush: constants.Z_SYNC_FLUSH };

interface Reader {
  readonly account: string;
  readonly takesGzip: boolean;
  /** False once the reader's session has expired. */
  isAllowed(): boolean;
}

interface Watcher extends Reader, Grouped {
  readonly reply: ServerResponse;
  readonly out: ServerResponse | Gzip;
}

export class LiveStream {
  readonly #poll: () => Promise<Live>;
  readonly #log: Log;
  readonly #everyMs: number;
  readonly #watchers = new Set<Watcher>();
  #shown: Live | null = null;
  #isRunning = false;

  constructor(look: () => Promise<Live>, log: Log, everyMs = changesEveryMs) {
    this.#poll = look;
    this.#log = log;
    this.#everyMs = everyMs;
  }

  /** Answers a request with the stream. */
  add(reply: ServerResponse, reader: Reader): void {
    if (reply.destroyed) return;
    if (this.#watchers.size >= watchersMax) {
      const evicted = oldestOfBusiest(this.#watchers)!;
      this.#watchers.delete(evicted);
      evicted.reply.destroy();
    }
    const { takesGzip } = reader;
    reply.writeHead(200, {
      "content-type": "text/event-stream",
      "cache-control": "no-store",
      // Without this, nginx holds the events back until its buffer is full.
      "x-accel-buffering": "no",
      ...(takesGzip && { "content-encoding": "gzip" }),
    });
    const gzip = takesGzip ? createGzip(compression) : null;
    gzip?.pipe(reply);
    const watcher = { ...reader, groups: [reader.account], reply, out: gzip ?? reply };
    this.#watchers.add(watcher);
    reply.on("close", () => {
      this.#watchers.delete(watcher);
      gzip?.destroy();
    });
    // If other dashboards are open, send the cached state, which is at most two seconds old.
    if (this.#shown !== null) watcher.out.write(eventBytes(this.#shown));
    else if (!this.#isRunning) void this.#run();
  }

  /** Polls the cluster while there are watchers. */
  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#watchers.size > 0) {
      try {
        this.#show(await this.#poll());
      } catch (error) {
        this.#log(`api: cannot look at the cluster: ${String(error)}`, "warn");
      }
      await sleep(this.#everyMs, null, { ref: false });
    }
    this.#shown = null;
    this.#isRunning = false;
  }

  #show(now: Live): void {
    const before = this.#shown;
    this.#shown = now;
    this.#broadcast(before === null ? now : (mergePatchOf(before, now) ?? {}));
  }

  #broadcast(data: unknown): void {
    const bytes = eventBytes(data);
    for (const watcher of this.#watchers) {
      const { reply, out, isAllowed } = watcher;
      // With compression, the unsent bytes wait before the compressor.
      if (out.writableLength > unsentBytesMax) reply.destroy();
      else if (isAllowed()) out.write(bytes);
      else out.end();
    }
  }
}

function eventBytes(data: unknown): Buffer {
  return Buffer.from(`data: ${JSON.stringify(data)}\n\n`);
}
