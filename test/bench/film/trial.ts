import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../brick/platform/prng.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { type CommandResult, Initiator, transferCdb } from "../../harness/load/initiator-io.ts";
import { RealCluster, targetOf } from "../../harness/real-cluster-io.ts";
import { Playback } from "./playback.ts";

/**
 * The vanDisk experiment: a film is played from a volume while two of five bricks are killed. The
 * player reads over iSCSI, one command at a time, and fails over when its portal dies.
 */

const bricks = 5;
const copies = 3;

export interface Trial {
  /** The size of the film. It must be a multiple of 1 MiB. */
  readonly filmBytes: number;
  readonly bytesPerSecond: number;
  readonly bufferMs: number;
  /** The film is in this erasure code. Absent: it is in three copies. */
  readonly code?: "2+2";
  /** Which two bricks are killed. "serving" includes the volume's gateway, "others" does not. */
  readonly killed: "none" | "others" | "serving";
}

export interface Shown {
  readonly stallsMs: readonly number[];
  /** The longest time that one read took, with all its attempts. */
  readonly longestReadMs: number;
  readonly killed: readonly number[];
}

const pieceBytes = 64 * KiB;
/** Maximum number of pieces in one read. */
const piecesMax = 8;
/** The playback positions at which the bricks are killed, as fractions of the film. */
const killedAt = [1 / 6, 5 / 12];
const tickMs = 10;
/** The most playing time per timer tick, so that a CPU stall of the player drains no buffer. */
const tickMsMax = 50;
const retryMs = 50;
const goodStatus = 0;

/** Generates one piece of the film. All pieces differ, so that a misplaced one is detected. */
function pieceOf(number: number): Buffer {
  const piece = Buffer.alloc(pieceBytes);
  const prng = new Prng(number + 1);
  for (let at = 0; at < pieceBytes; at += 4) piece.writeUInt32LE(prng.uint32(), at);
  return piece;
}

/** A session that fails over to the next brick whenever its connection is lost. */
class Reader {
  readonly #cluster: RealCluster;
  #session: Initiator | null = null;
  #brick: number;

  constructor(cluster: RealCluster, brick: number) {
    this.#cluster = cluster;
    this.#brick = brick;
  }

  /** Retries the command until its status is GOOD. */
  async command(cdb: Buffer, transfer: { readBytes?: number; write?: Buffer }): Promise<Buffer> {
    for (;;) {
      const result = await this.#try(cdb, transfer);
      if (result?.status === goodStatus) return result.data;
      await sleep(retryMs);
    }
  }

  async #try(
    cdb: Buffer,
    transfer: { readBytes?: number; write?: Buffer },
  ): Promise<CommandResult | null> {
    try {
      this.#session ??= await this.#logIn();
      return await this.#session.command(cdb, transfer);
    } catch {
      this.#session = null;
      this.#brick = (this.#brick % bricks) + 1;
      return null;
    }
  }

  #logIn(): Promise<Initiator> {
    const [host, port] = this.#cluster.portal(this.#brick).split(":");
    return Initiator.connect({ host: host!, port: Number(port), target: targetOf("film") });
  }

  close(): void {
    this.#session?.destroy();
  }
}

export async function startCluster(): Promise<RealCluster> {
  const cluster = new RealCluster({ bricks, volumes: [], restart: false });
  try {
    await cluster.start();
    await cluster.endisk("volume", "create", "film", "--size", "1GiB", "--copies", `${copies}`);
    await cluster.waitFullyReplicated();
    return cluster;
  } catch (error) {
    await cluster.dispose();
    throw error;
  }
}

/** Writes the film through brick 1, which thereby becomes the volume's gateway. */
export async function storeFilm(cluster: RealCluster, { filmBytes, code }: Trial): Promise<void> {
  const writer = new Reader(cluster, 1);
  for (let at = 0; at < filmBytes; at += MiB) {
    const pieces = Array.from({ length: MiB / pieceBytes }, (_, piece) =>
      pieceOf(at / pieceBytes + piece),
    );
    await writer.command(transferCdb("write", at, MiB), { write: Buffer.concat(pieces) });
  }
  writer.close();
  if (code === undefined) return;
  await cluster.endisk("volume", "set", "film", "--code", code, "--wait");
  // The player must not find the old copies, in a cache or as garbage on a brick.
  await cluster.hurryGarbageCollection();
  const isSwept = async () => (await cluster.status()).chunks.bytes < 2.2 * filmBytes;
  await cluster.waitFor("the sweep of the copies", isSwept, { limitMs: 180_000 });
  await cluster.stop();
  await cluster.start();
  await cluster.waitFullyReplicated();
}

/** The volume's gateway. If it has none, the first read at brick 1 makes that brick the gateway. */
async function servingBrick(cluster: RealCluster): Promise<number> {
  const { servedBy } = await cluster.callApi("GET /v1/volumes/{name}", { name: "film" });
  return servedBy ?? 1;
}

/** Plays the film while the bricks are killed. Throws if any byte is wrong. */
export async function showFilm(cluster: RealCluster, trial: Trial): Promise<Shown> {
  const { filmBytes, bytesPerSecond, bufferMs } = trial;
  const film = {
    lengthMs: (1000 * filmBytes) / bytesPerSecond,
    bufferMs,
    pieceMs: (1000 * pieceBytes) / bytesPerSecond,
  };
  const playback = new Playback(film);
  const killed: number[] = [];
  const serving = await servingBrick(cluster);
  const victims = trial.killed === "none" ? [] : victimsOf(trial.killed, serving);
  const reader = new Reader(cluster, serving);
  let lastMs = performance.now();
  const clock = setInterval(() => {
    const nowMs = performance.now();
    playback.pass(Math.min(nowMs - lastMs, tickMsMax));
    lastMs = nowMs;
    const isDue = playback.shownMs >= film.lengthMs * (killedAt[killed.length] ?? 1);
    if (!isDue || killed.length === victims.length) return;
    killed.push(victims[killed.length]!);
    cluster.kill(killed.at(-1)!);
  }, tickMs);
  let longestReadMs = 0;
  try {
    for (let next = 0; next < filmBytes / pieceBytes;) {
      while (playback.piecesWanted === 0) await sleep(tickMs);
      const pieces = Math.min(playback.piecesWanted, piecesMax);
      const readBytes = pieces * pieceBytes;
      const beganMs = performance.now();
      const cdb = transferCdb("read", next * pieceBytes, readBytes);
      const data = await reader.command(cdb, { readBytes });
      longestReadMs = Math.max(longestReadMs, performance.now() - beganMs);
      const expected = Array.from({ length: pieces }, (_, at) => pieceOf(next + at));
      if (!data.equals(Buffer.concat(expected))) throw new Error(`wrong bytes in piece ${next}`);
      playback.load(pieces);
      next += pieces;
    }
    while (!playback.isOver) await sleep(tickMs);
  } finally {
    clearInterval(clock);
    reader.close();
  }
  return { stallsMs: playback.stallsMs, longestReadMs, killed };
}

/** Picks the two bricks to kill. With the gateway dies the last brick, not its failover target. */
function victimsOf(killed: "others" | "serving", serving: number): number[] {
  const others = Array.from({ length: bricks }, (_, at) => at + 1).filter(
    (brick) => brick !== serving,
  );
  return killed === "serving" ? [serving, others.at(-1)!] : others.slice(0, 2);
}
