import { z } from "zod";
import type { Host, TimerHandle } from "../../brick/host/host.ts";
import { pauseFor } from "../../brick/host/pause.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { decodeJson } from "./keepalive.ts";

/**
 * After a forced quorum the bricks that were given up may return. They know nothing of it, and may
 * be a majority: then two clusters would serve the same volumes, each with its own data.
 *
 * Nothing can prevent that while the two cannot reach each other. So the survivors ignore all that
 * an expelled brick sends, and keep telling it that it is expelled. A brick that hears this passes
 * it on, notes it in a file, and stops for good. Its data and keys stay, for `endisk rescue`. The
 * survivors report that it has run.
 */

const folder = "control";
const fileName = "expelled";
const tellEveryMs = 1000;
/** The last messages of a brick that stops have left after this. */
const sendMs = 50;
/** An expelled brick that keeps running is reported this often. */
const reportEveryMs = 10 * 60_000;

/** The body of a notice, as JSON: the expelled bricks. There is no reply. */
const notice = z.array(z.int().min(1));

/** This brick was expelled, and must not take part again. */
export class ExpelledError extends Error {
  override readonly name = "ExpelledError";

  constructor(self: BrickNumber) {
    super(
      `brick ${self} was given up by \`endisk force-quorum\`, and the cluster has gone on without it. ` +
        "`endisk rescue` can still read this folder; to use the machine again, join it with an empty one",
    );
  }
}

/** Throws `ExpelledError` if this brick has learnt in an earlier boot that it is expelled. */
export async function refuseIfExpelled(host: Host, self: BrickNumber): Promise<void> {
  if ((await host.disk.list(folder)).includes(fileName)) throw new ExpelledError(self);
}

interface ExpulsionDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  peers(): Iterable<BrickNumber>;
  /** Notes in the event log that the brick has run; false: that did not work. */
  report(brick: BrickNumber): Promise<boolean>;
}

export class Expulsion {
  readonly #deps: ExpulsionDeps;
  #expelled: readonly BrickNumber[] = [];
  /** Expelled bricks that were heard since the last notices, and when each was last reported. */
  readonly #heard = new Set<BrickNumber>();
  readonly #reportedMs = new Map<BrickNumber, number>();
  #timer: TimerHandle | null = null;
  #isStopping = false;

  constructor(deps: ExpulsionDeps) {
    this.#deps = deps;
    deps.calls.serve(messageType.expelled, (from, body) => {
      const bricks = decodeJson(body, notice) ?? [];
      if (bricks.includes(deps.self) && !this.#isStopping) void this.#stop(from, body);
    });
  }

  /** Takes the list of Raft's present configuration. */
  follow(expelled: readonly BrickNumber[] = []): void {
    if (expelled.length + this.#expelled.length === 0 || expelled === this.#expelled) return;
    this.#expelled = expelled;
    this.#deps.calls.isIgnored = (brick) => {
      if (!expelled.includes(brick)) return false;
      this.#heard.add(brick);
      return true;
    };
    if (this.#timer === null) this.#tell();
  }

  close(): void {
    this.#timer?.cancel();
  }

  #tell(): void {
    const { host, calls, peers, report } = this.#deps;
    this.#timer = host.clock.after(tellEveryMs, () => this.#tell());
    const body = [Buffer.from(JSON.stringify(this.#expelled))];
    // One that has moved is no peer, but can be answered while it is connected.
    for (const brick of new Set([...peers(), ...this.#heard])) {
      if (this.#expelled.includes(brick)) calls.tell(brick, messageType.expelled, body);
    }
    const nowMs = host.clock.nowMs();
    for (const brick of this.#heard) {
      this.#heard.delete(brick);
      if (nowMs < (this.#reportedMs.get(brick) ?? Number.NEGATIVE_INFINITY) + reportEveryMs)
        continue;
      this.#reportedMs.set(brick, nowMs);
      void report(brick).then((isNoted) => {
        if (isNoted) return;
        this.#reportedMs.delete(brick);
        this.#heard.add(brick);
      });
    }
  }

  async #stop(teller: BrickNumber, body: Buffer): Promise<void> {
    const { host, calls, self, peers } = this.#deps;
    this.#isStopping = true;
    // So the other expelled bricks stop as well, and the survivors learn that this one has run.
    for (const peer of new Set([teller, ...peers()])) {
      calls.tell(peer, messageType.expelled, [Buffer.from(body)]);
    }
    const sent = pauseFor(host.clock, sendMs);
    try {
      const file = await host.disk.open(`${folder}/${fileName}`, { create: true });
      await file.sync();
      await file.close();
      await host.disk.syncFolder(folder);
    } catch (error) {
      host.log(`it could not be noted that this brick is expelled: ${error}`);
    }
    await sent;
    host.crash(new ExpelledError(self).message);
  }
}
