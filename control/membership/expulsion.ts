import { z } from "zod";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform, TimerHandle } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/**
 * Bricks that a forced quorum expelled may come back. They do not know of their expulsion and may
 * form a majority, which would be a split brain: two clusters serving the same volumes.
 *
 * Nothing can prevent that while the two sides are partitioned. So the survivors ignore every
 * message of an expelled brick, and keep sending it an expulsion notice. On receiving one, the
 * brick forwards it, records it in a file, and stops permanently. Its data and keys remain for
 * `endisk rescue`. The survivors record in the event log that it was running. Paired sites pass the
 * notice on too (site/site-fence.ts).
 */

const folder = "control";
const fileName = "expelled";
const noticeEveryMs = 1000;
/** How long a stopping brick waits for its last messages to be sent. */
const sendMs = 50;
/** What is heard this soon after a report comes from a brick that is stopping. */
const stopMsMax = 3 * noticeEveryMs;
/** An expelled brick that keeps running is reported at this interval. */
const reportEveryMs = 10 * 60_000;

/** Names the bricks that a forced quorum has expelled, so that they stop. */
export const expelledMessage = message({
  type: 14,
  level: 1,
  request: json(z.array(z.int().min(1)).readonly()),
});

/** Thrown when this brick was expelled by `endisk force-quorum`, and must never rejoin. */
export class ExpelledError extends Error {
  override readonly name = "ExpelledError";

  constructor(self: BrickNumber) {
    super(
      `brick ${self} was given up by \`endisk force-quorum\`, and the cluster has gone on without it. ` +
        "`endisk rescue` can still read this folder; to use the machine again, join it with an empty one",
    );
  }
}

/** Throws `ExpelledError` if this brick recorded its expulsion in an earlier boot. */
export async function refuseIfExpelled(platform: Platform, self: BrickNumber): Promise<void> {
  if ((await platform.disk.list(folder)).includes(fileName)) throw new ExpelledError(self);
}

interface ExpulsionDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  peers(): Iterable<BrickNumber>;
  /** Records in the event log that the expelled brick was running. False on failure. */
  report(brick: BrickNumber): Promise<boolean>;
}

export class Expulsion {
  readonly #deps: ExpulsionDeps;
  #expelled: readonly BrickNumber[] = [];
  /** Expelled bricks that have sent a message since expulsion notices were last sent. */
  readonly #heard = new Set<BrickNumber>();
  readonly #reportedMs = new Map<BrickNumber, number>();
  #timer: TimerHandle | null = null;
  #isStopping = false;

  constructor(deps: ExpulsionDeps) {
    this.#deps = deps;
    deps.calls.handle(expelledMessage, (bricks, _reply, from) => this.obey(bricks, [from]));
  }

  /** Stops this brick for good if it is one of the expelled ones. */
  obey(expelled: readonly BrickNumber[], senders: readonly BrickNumber[] = []): void {
    if (expelled.includes(this.#deps.self) && !this.#isStopping) void this.#stop(senders, expelled);
  }

  /** Adopts the list of expelled bricks from Raft's current configuration. */
  follow(expelled: readonly BrickNumber[] = []): void {
    if (expelled.length + this.#expelled.length === 0 || expelled === this.#expelled) return;
    this.#expelled = expelled;
    this.#deps.calls.isIgnored = (brick) => {
      if (!expelled.includes(brick)) return false;
      this.#heard.add(brick);
      return true;
    };
    if (this.#timer === null) this.#sendNotices();
  }

  close(): void {
    this.#timer?.cancel();
  }

  #sendNotices(): void {
    const { platform, calls, peers, report } = this.#deps;
    this.#timer = platform.clock.after(noticeEveryMs, () => this.#sendNotices());
    const body = expelledMessage.request.encode(this.#expelled);
    // Also notify recent senders: a brick whose address has changed is missing from `peers()`.
    for (const brick of new Set([...peers(), ...this.#heard])) {
      if (this.#expelled.includes(brick)) calls.tell(brick, expelledMessage, body);
    }
    const nowMs = platform.clock.nowMs();
    for (const brick of this.#heard) {
      const sinceMs = nowMs - (this.#reportedMs.get(brick) ?? Number.NEGATIVE_INFINITY);
      // A brick that has run on may have taken a mirror's writes, so its report only waits.
      if (sinceMs < stopMsMax) this.#heard.delete(brick);
      if (sinceMs < reportEveryMs) continue;
      this.#heard.delete(brick);
      this.#reportedMs.set(brick, nowMs);
      void report(brick).then((isNoted) => {
        if (isNoted) return;
        this.#reportedMs.delete(brick);
        this.#heard.add(brick);
      });
    }
  }

  async #stop(senders: readonly BrickNumber[], expelled: readonly BrickNumber[]): Promise<void> {
    const { platform, calls, self, peers } = this.#deps;
    this.#isStopping = true;
    // Forward the notice: other expelled bricks then stop, and the rest learn that this one ran.
    for (const peer of new Set([...senders, ...peers()])) {
      calls.tell(peer, expelledMessage, expelledMessage.request.encode(expelled));
    }
    const sent = pauseFor(platform.clock, sendMs);
    try {
      const file = await platform.disk.open(`${folder}/${fileName}`, { create: true });
      await file.sync();
      await file.close();
      await platform.disk.syncFolder(folder);
    } catch (error) {
      platform.log(`it could not be noted that this brick is expelled: ${error}`, "warn");
    }
    await sent;
    platform.crash(new ExpelledError(self).message);
  }
}
