import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB } from "../../../brick/sizes.ts";
import { ExpelledError } from "../../../control/membership/expulsion.ts";
import { messageType } from "../../formats/message-table.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { healthAt } from "../testing/status.ts";
import { shortOfCopies } from "./copies.ts";
import type { DialGroup } from "./fault-dials.ts";
import { textBytes } from "./known-disk.ts";
import { pause } from "./scene.ts";

/**
 * A forced quorum ends most promises that the other checks rely on. So it is the last act of a run,
 * on the cluster as the faults have left it, and has its own load and its own checks:
 *
 * - A read gives data that the grain may hold, or an error. Status then does not say OK.
 * - An answered write stays, unless the lost bricks had gone on without the survivors.
 * - Every snapshot that is listed has its data, also one whose deletion was undone.
 * - If a volume had more copies than bricks were lost, all of it can be read and written.
 * - Lost bricks that return stop for good, and nothing that they wrote reaches the survivors.
 */

const runsShare = 0.5;
const name = "forced";
const grains = [0, 1, 2, 3, 1024, 1025];
/** The grains of the run's first volume that are compared. Nothing writes them any more. */
const oldGrains = [0, 7, 19, 33, 47];
const comparedBytes = 4 * KiB;
const answerMsMax = 10_000;
const recoveryMsMax = 60_000;
const stopMsMax = 10_000;

/** What the survivors miss before the others are lost: nothing, Raft's entries, or everything. */
const lags = ["none", "raft", "all"] as const;

/** For each of `grains`, the beginnings that it may have, in hex digits. */
type Contents = readonly Set<string>[];

export class ForcedQuorum {
  readonly counts = { forcedQuorums: 0, returnedLosers: 0 };
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #isDue: boolean;
  readonly #contents: Contents = grains.map(() => new Set());
  readonly #snapshots = new Map<string, Contents>();
  /** Writes that may still land, or may have landed after a later one. */
  readonly #unanswered = new Set<string>();
  readonly #losers: BrickNumber[] = [];
  #survivors: BrickNumber[] = [];
  /** Whether what the losers answer now may be lost with them. */
  #isAstray = () => false;
  #count = 0;

  constructor(cluster: SimCluster, run: { seed: number; dials: readonly DialGroup[] }) {
    this.#cluster = cluster;
    this.#prng = new Prng(run.seed + 0.5625 * 2 ** 32);
    this.#isDue = run.dials.includes("quorum") && this.#prng.chance(runsShare);
  }

  /** Throws at a violation. The cluster must be whole and idle, and is not whole afterwards. */
  async run(): Promise<void> {
    const [cluster, prng] = [this.#cluster, this.#prng];
    if (!this.#isDue || cluster.bricks.length < 2) return;
    const hasSpareCopy = await this.#prepare();
    const old: string[] = [];
    for (const grain of oldGrains) old.push(await this.#read(volumeName, grain, recoveryMsMax));
    const lag = prng.pick(lags);
    await this.#loseVoters(lag);
    await this.#force();
    const mustServe = hasSpareCopy && !this.#isAstray();
    this.#isAstray = () => false;
    for (const isAgain of [false, true]) {
      if (isAgain && !(await this.#returnLosers())) break;
      const faults = await this.#checkAll(old, mustServe);
      if (faults === 0) continue;
      await cluster.poll(async () => (await healthAt(cluster, this.#survivors[0])).state !== "ok");
    }
  }

  /** Chooses the losers, and fills a volume. True if that has more copies than there are losers. */
  async #prepare(): Promise<boolean> {
    const [cluster, prng] = [this.#cluster, this.#prng];
    await cluster.until(() => cluster.areVotesSettled());
    const voters = [...cluster.anyNode()!.control.members().voters];
    for (let left = Math.ceil(voters.length / 2); left > 0; left -= 1) {
      this.#losers.push(...voters.splice(prng.between(0, voters.length - 1), 1));
    }
    this.#survivors = cluster.bricks.filter((brick) => !this.#losers.includes(brick));
    const wanted = prng.chance(0.7) ? this.#losers.length + 1 : cluster.options.copies;
    // A write is rightly refused if it has more copies than there are bricks with space.
    const withSpace = cluster.bricks.filter((brick) => !cluster.state.bricks[brick]!.full);
    const copies = Math.min(wanted, Math.max(withSpace.length, cluster.options.copies));
    const sizeBytes = cluster.options.volumeBytes;
    const uuid = "0f".repeat(16);
    await cluster.submit({
      type: "createVolume",
      name,
      uuid,
      sizeBytes,
      copies,
      degradedWrites: true,
    });
    await cluster.settled();
    for (const [at] of grains.entries()) {
      await cluster.poll(() => this.#write(prng.pick(cluster.bricks), at));
    }
    await cluster.run(2000);
    await cluster.settled();
    return copies > this.#losers.length && shortOfCopies(cluster) === null && !this.#wasShort();
  }

  /** A brick that takes no data may have left a write with fewer copies. */
  #wasShort(): boolean {
    const { bricks, state } = this.#cluster;
    return bricks.some(
      (brick) => state.bricks[brick]!.full || state.bricks[brick]!.status !== "up",
    );
  }

  /** Hosts and an operator work at the losers, until these lose power in the middle of it. */
  async #loseVoters(lag: (typeof lags)[number]): Promise<void> {
    const [cluster, prng] = [this.#cluster, this.#prng];
    const { clock, network } = cluster.world;
    const workFor = async (durationMs: number) => {
      const endMs = clock.nowMs + durationMs;
      while (clock.nowMs < endMs) await this.#work(prng.pick(this.#losers), endMs - clock.nowMs);
    };
    await workFor(prng.between(500, 2000));
    // Whatever is unanswered now has ended before the lag begins.
    await cluster.run(1000);
    const viewsOf = () => cluster.state.shards.map(({ view }) => view).join();
    const views = viewsOf();
    let hasStrayed = false;
    this.#isAstray = () => hasStrayed;
    const noteViews = () => {
      hasStrayed ||= lag !== "none" && viewsOf() !== views;
    };
    cluster.stateListeners.push(noteViews);
    if (lag === "all") cluster.isolate(...this.#losers);
    if (lag === "raft") {
      network.filter = (_from, to, { type }) =>
        type !== messageType.raft || !this.#survivors.includes(to);
    }
    await workFor(prng.between(100, lag === "all" ? 10_000 : 2000));
    cluster.stateListeners.splice(cluster.stateListeners.indexOf(noteViews), 1);
    for (const brick of this.#losers) cluster.dismiss(brick);
    network.filter = null;
    cluster.heal();
  }

  async #work(brick: BrickNumber, withinMs: number): Promise<void> {
    const [cluster, prng] = [this.#cluster, this.#prng];
    const api = apiAt(cluster.node(brick));
    const shape = prng.unit();
    if (shape < 0.15) {
      const id = prng.fill(Buffer.alloc(16)).toString("hex");
      const taking = api("POST /v1/snapshots", { id, name: `s${id}`, volumes: [name] });
      const contents = this.#contents.map((values) => new Set(values));
      // One that is not answered may hold later writes too.
      if ((await this.#within(withinMs, taking))?.ok) this.#snapshots.set(id, contents);
    } else if (shape < 0.3 && this.#snapshots.size > 0) {
      const id = prng.pick([...this.#snapshots.keys()]);
      await this.#within(withinMs, api("POST /v1/snapshots/{name}/delete", { name: `s${id}` }));
    } else await this.#write(brick, prng.between(0, grains.length - 1), withinMs);
    await cluster.run(prng.between(1, 100));
  }

  async #force(): Promise<void> {
    const [cluster, prng] = [this.#cluster, this.#prng];
    await cluster.run(prng.between(0, 5000));
    const request = { lost: this.#losers, acceptLoss: true };
    await cluster.poll(async () => {
      const brick = prng.pick(this.#survivors);
      return (await cluster.at(brick).ask("POST /v1/force-quorum", request)).ok;
    }, recoveryMsMax);
    this.counts.forcedQuorums += 1;
    if (prng.chance(0.3)) {
      await cluster.run(prng.between(0, 500));
      cluster.kill(...this.#survivors);
      await cluster.boot(...this.#survivors);
    }
    await cluster.until(() => this.#survivors.every((brick) => cluster.isLeased(brick)));
  }

  /** In some runs, the losers run and serve on their own, and then hear from the survivors. */
  async #returnLosers(): Promise<boolean> {
    const [cluster, prng] = [this.#cluster, this.#prng];
    if (prng.chance(0.4)) return false;
    const { world } = cluster;
    const { isBug } = world;
    const isLoser = (brick: BrickNumber) => this.#losers.includes(brick);
    world.isBug = (crash) =>
      isBug(crash) && !(isLoser(crash.brick) && /was given up by/.test(String(crash.reason)));
    const stopped = new Set<BrickNumber>();
    cluster.onStartFailure = (brick, error) => {
      if (!isLoser(brick) || !(error instanceof ExpelledError)) world.clock.failure ??= { error };
      stopped.add(brick);
      cluster.dismiss(brick);
    };
    for (const brick of this.#losers) cluster.gone.delete(brick);
    cluster.isolate(...this.#losers);
    for (const brick of this.#losers) cluster.start(brick);
    await cluster.run(prng.between(0, 8000));
    const astray = cluster.volumeAt(this.#losers[0]!, name)?.write(0, [textBytes("astray", 512)]);
    if (astray) await this.#within(2000, astray);
    cluster.heal();
    await cluster.poll(() => {
      for (const brick of this.#losers) cluster.start(brick);
      return stopped.size === this.#losers.length;
    }, stopMsMax);
    this.counts.returnedLosers += this.#losers.length;
    return true;
  }

  /** Returns how many reads have failed. */
  async #checkAll(old: readonly string[], mustServe: boolean): Promise<number> {
    const cluster = this.#cluster;
    let faults = 0;
    const check = (what: string, found: string, allowed: Set<string>, mayFail = !mustServe) => {
      const isFault = found.startsWith("fault");
      faults += Number(isFault);
      const text = isFault
        ? found
        : JSON.stringify(Buffer.from(found, "hex").toString("latin1", 0, 12));
      assert.ok(isFault ? mayFail : allowed.has(found), `after a forced quorum, ${what}: ${text}`);
    };
    const waitMs = mustServe ? recoveryMsMax : 0;
    for (const [at, grain] of grains.entries()) {
      check(`grain ${grain}`, await this.#read(name, grain, waitMs), this.#contents[at]!);
    }
    for (const [at, grain] of oldGrains.entries()) {
      const found = await this.#read(volumeName, grain, 0);
      check(`grain ${grain} of ${volumeName}`, found, new Set([old[at]!]), true);
    }
    const node = cluster.node(this.#survivors[0]!);
    const volume = node.control.state().volumes[name]!.uuid;
    for (const [snapshot, contents] of this.#snapshots) {
      const reader = node.volumes.openSnapshot({ snapshot, volume, older: "" });
      for (const [at, grain] of reader === null ? [] : grains.entries()) {
        const reading = reader!
          .read([grain])
          .then(hexOf, (error: Error) => `fault: ${error.message}`);
        const found =
          (await this.#within(mustServe ? recoveryMsMax : 1000, reading)) ?? "fault: no answer";
        check(`grain ${grain} of snapshot ${snapshot}`, found, contents[at]!);
      }
    }
    const isWritable = mustServe && !this.#wasShort();
    if (isWritable) await cluster.poll(() => this.#write(node.number, 0), recoveryMsMax);
    return faults;
  }

  /** Returns whether the write was answered with GOOD. */
  async #write(brick: BrickNumber, at: number, withinMs = answerMsMax): Promise<boolean> {
    const volume = this.#cluster.volumeAt(brick, name);
    if (volume === undefined) return false;
    this.#count += 1;
    const data = textBytes(`write ${this.#count}`, this.#prng.pick([comparedBytes, grainBytes]));
    const [values, value] = [this.#contents[at]!, hexOf([data])];
    values.add(value);
    const result = await this.#within(withinMs, volume.write(grains[at]! * grainBytes, [data]));
    if (!result?.ok) {
      this.#unanswered.add(value);
      return false;
    }
    for (const older of this.#isAstray() ? [] : values) {
      if (older !== value && !this.#unanswered.has(older)) values.delete(older);
    }
    return true;
  }

  /** The beginning of a grain at a survivor, or "fault: CODE" if it cannot be read in time. */
  async #read(volumeName: string, grain: number, retryMs: number): Promise<string> {
    const cluster = this.#cluster;
    const { clock } = cluster.world;
    for (const endMs = clock.nowMs + retryMs; ; await cluster.run(500)) {
      const volume = cluster.volumeAt(this.#prng.pick(this.#survivors), volumeName);
      const read =
        volume && (await this.#within(2000, volume.read(grain * grainBytes, comparedBytes)));
      if (read?.ok) return hexOf(read.buffers);
      if (clock.nowMs >= endMs) return `fault: ${read?.fault.code ?? "no answer"}`;
    }
  }

  #within<Value>(durationMs: number, work: Promise<Value>): Promise<Value | null> {
    const cluster = this.#cluster;
    const late = pause({ cluster }, durationMs).then(() => null);
    return cluster.world.complete(Promise.race([work, late]), 2 * recoveryMsMax);
  }
}

function hexOf(buffers: readonly Buffer[]): string {
  return Buffer.concat(buffers).toString("hex", 0, comparedBytes);
}
