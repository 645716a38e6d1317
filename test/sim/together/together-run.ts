import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { GiB } from "../../../brick/sizes.ts";
import type { Job } from "../../../control/api/resources/cluster-resources.ts";
import type { Outcome } from "../engine/ballast.ts";
import { misplacedFragment } from "../engine/code-watch.ts";
import { missingOnPin, replicasThatDiffer, shortOfCopies } from "../engine/copies.ts";
import { drawCrashDials, drawMoreDials, quickened } from "../engine/fault-dials.ts";
import { FaultInjector } from "../engine/fault-plan.ts";
import { ReleaseWatch } from "../engine/release-watch.ts";
import { TwoSites } from "../mirrors/testing/two-sites.ts";
import { brickSizes, dataShares, usableBytes } from "./needed-space.ts";
import { type Feature, features, mirror, Operator, project } from "./operator.ts";
import { untilIdle, untilJobsEnd } from "./work-ends.ts";

/**
 * Features that work alone can undo or wait for each other, above all when space is short. This run
 * uses them together, on bricks that are 70 % full, and checks that their work ends:
 *
 * 1. An operator uses features at random, while hosts write and bricks crash.
 * 2. The faults end. Every job must finish and `/ready` must pass, while the hosts keep writing.
 * 3. The hosts stop. Both sites must go idle.
 * 4. Every volume and snapshot must have its data, and so must the second site after a failover.
 */

const filledShare = 0.7;
/** From this share on status warns, and the operator adds a brick. Below it, writes must fit. */
const warningShare = 0.8;
/** From this share on there is too little space to convert data, so a code no longer helps. */
const noConversionShare = 0.97;
const requestCount = 16;
const requestsMs = 24_000;
/** A write may be refused this long after the reason has gone. */
const refusalLateMs = 30_000;

export interface TogetherReport {
  readonly hash: string;
  readonly violation: string | null;
  /** How often the cluster has accepted each feature, and what else has happened. */
  readonly counts: Readonly<Record<string, number>>;
}

/** The same seed gives the same run. `onLog` gets the requests, and the logs of all bricks. */
export async function runTogether(
  seed: number,
  onLog: ((line: string) => void) | null = null,
): Promise<TogetherReport> {
  const prng = new Prng(seed + 0.5 * 2 ** 32);
  const sites = await TwoSites.begin({
    seed,
    bricks: prng.between(4, 6),
    shardCount: 4,
    ...brickSizes,
    rewriteOptions: {
      coldAfterMs: prng.pick([10_000, 20_000]),
      compactAfterMs: prng.pick([3000, 600_000]),
    },
    oslo: { bricks: 2, shardCount: 2, capacityBytes: GiB },
  });
  const run = new TogetherRun(sites, seed, onLog);
  const violation = await run.go().then(
    () => null,
    (error: Error) => (error instanceof assert.AssertionError ? error.message : error.stack!),
  );
  const { world } = sites.bern.cluster;
  const seconds = Math.round(world.clock.nowMs / 1000);
  const counts = { ...run.counts, ...run.releases.counts, reboots: world.crashes.length, seconds };
  return { hash: world.traceHash, violation, counts };
}

class TogetherRun {
  readonly counts: Record<string, number> = {};
  readonly releases: ReleaseWatch;
  readonly #sites: TwoSites;
  readonly #operator: Operator;
  readonly #say: (line: string) => void;
  #mayRefuseUntilMs = 0;
  /** Whether the requests have at some time needed another brick, and none has been added since. */
  #isBrickOwed = false;
  /** Whether a conversion has waited for a brick that was down or bypassed. */
  #hasCodeMissedBrick = false;

  constructor(sites: TwoSites, seed: number, onLog: ((line: string) => void) | null) {
    this.#sites = sites;
    this.#say = (line) => onLog?.(`[${sites.clock.nowMs.toFixed(1)}] ${line}`);
    for (const { name, cluster } of [sites.bern, sites.oslo]) {
      cluster.world.onLog = (brick, line) => this.#say(`${name} ${brick}: ${line}`);
    }
    this.releases = new ReleaseWatch(sites.bern.cluster, assert.fail);
    this.#operator = new Operator(sites, seed, this.#say, (...fault) => this.#judge(...fault));
  }

  async go(): Promise<void> {
    const { bern, oslo, prng } = this.#sites;
    const { cluster } = bern;
    const operator = this.#operator;
    await this.#sites.pair();
    await operator.fill((filledShare * cluster.bricks.length * usableBytes) / 2);
    // By default, rebalancing waits for idle hosts on purpose.
    assert.ok(await operator.ask("POST /v1/rebalance", { mode: "on" }));
    if (prng.chance(0.4)) await this.#addBrick();
    await this.#useFeatures();

    this.#say("the faults have ended");
    await untilJobsEnd(cluster, (jobs) => this.#watchSpace(jobs));
    await untilJobsEnd(oslo.cluster, async (jobs) => {
      await this.#watchSpace();
      await this.#watchSecondary(jobs);
    });
    await this.#untilAllHostsWrite();

    this.#say("the hosts stop");
    for (const host of operator.hosts) await host.stop();
    await untilIdle([cluster, oslo.cluster]);

    this.#say("both sites are idle");
    this.releases.checkOwners();
    this.counts.patterns = operator.patternCount;
    this.counts.compacted = cluster.sum(({ compactor }) => compactor.counters.grains);
    for (const check of [shortOfCopies, missingOnPin, misplacedFragment, replicasThatDiffer]) {
      assertNone(check(cluster));
    }
    await this.#checkData();
  }

  async #useFeatures(): Promise<void> {
    const { bern, prng } = this.#sites;
    const { cluster } = bern;
    const drawn = {
      ...drawCrashDials(prng, cluster.bricks.length),
      ...drawMoreDials(prng, new Set(["disk", "network", "clock", "handover"])),
      restartMsMax: prng.pick([500, 5000]),
      partitionMsMax: prng.pick([500, 5000]),
    };
    const neverCalm = { calm: false, healed: () => {} };
    const dials = quickened(drawn, 2 * requestsMs);
    const faults = new FaultInjector(cluster, prng.fork(), dials, neverCalm);
    faults.begin();
    const wanted: Feature[] = [...features, "protect", "protect", "clone"];
    while (wanted.length < requestCount) wanted.push(prng.pick(features));
    while (wanted.length > 0) {
      const feature = wanted.splice(prng.between(0, wanted.length - 1), 1)[0]!;
      if (await this.#operator.use(feature)) this.#count(feature);
      await cluster.run((2 * requestsMs * prng.unit()) / requestCount);
      this.releases.checkOwners();
      if (cluster.nodes.size > 0) this.#isBrickOwed ||= dataShares(cluster).needed >= warningShare;
    }
    faults.end();
    await cluster.until(() => !faults.isInFlight);
    const { stops, suspicions, sickDisks } = faults.counts;
    Object.assign(this.counts, { stops, suspicions, sickDisks });
    await cluster.until(() => cluster.bricks.every((brick) => cluster.nodes.has(brick)));
    await bern.call("GET /v1/status");
  }

  /** Snapshots and clones grow as hosts write, until the data really need another brick. */
  async #watchSpace(jobs: readonly Job[] = []): Promise<void> {
    // A pinned copy can outgrow its brick although the cluster has space. Status advises on that.
    for (const { kind, volume, waitsFor = "" } of jobs) {
      if (kind !== "pin" || !waitsFor.includes("free some space")) continue;
      await this.#operator.ask("POST /v1/volumes/{name}/pin", { name: volume! });
      this.#count("unpinned");
    }
    // It can also fill a brick that a code needs, and status then asks for another one.
    const isCodeBlocked = Object.values(this.#sites.bern.state.volumes).some(({ pin }) =>
      jobs.some(
        ({ kind, waitsFor }) =>
          kind === "code" && waitsFor?.startsWith(`brick ${pin} is nearly full`),
      ),
    );
    // A cheaper code cannot always take back what earlier requests have filled: it needs space too.
    const isCodeTooLate =
      this.#isBrickOwed &&
      jobs.some(({ kind, waitsFor }) => kind === "code" && waitsFor?.includes("add a brick"));
    this.#hasCodeMissedBrick ||= jobs.some(
      ({ kind, waitsFor = "" }) => kind === "code" && /(is|are) (down|bypassed)/.test(waitsFor),
    );
    // Hosts may take the space that a drain has counted on.
    const isDrainBlocked = jobs.some(
      ({ kind, waitsFor }) => kind === "drain" && waitsFor?.includes("copies do not fit"),
    );
    if (this.#isTooFull() || isCodeBlocked || isCodeTooLate || isDrainBlocked)
      await this.#addBrick();
  }

  /** More copies follow to the second site even if it has too few bricks. Status asks for one. */
  async #watchSecondary(jobs: readonly Job[]): Promise<void> {
    const { cluster, state } = this.#sites.oslo;
    const isShort = Object.values(state.volumes).some((it) => it.copies > cluster.bricks.length);
    const isAsked = jobs.some(
      ({ kind, waitsFor }) => kind === "replicate" && waitsFor?.includes("add 1 brick"),
    );
    if (!isShort || !isAsked) return;
    this.#say("a brick is added at the second site");
    await cluster.join();
    this.#count("addedAtSecondary");
  }

  #isTooFull(): boolean {
    const { needed, stored } = dataShares(this.#sites.bern.cluster);
    // While conversions wait for a drain or a brick, copies may take the space that they need.
    const hasCodeWaited = "drain" in this.counts || this.#hasCodeMissedBrick;
    const isTooFull = needed >= warningShare || (hasCodeWaited && stored >= noConversionShare);
    if (isTooFull) this.#mayRefuseUntilMs = this.#sites.clock.nowMs + refusalLateMs;
    return isTooFull;
  }

  async #addBrick(): Promise<void> {
    const { cluster } = this.#sites.bern;
    this.#say(`a brick is added at ${Math.round(100 * dataShares(cluster).needed)} %`);
    await cluster.join();
    this.#isBrickOwed = false;
    this.#count("added");
  }

  /** A host may be told to try again. It is refused only for a quota, or if the data do not fit. */
  #judge(volume: string, outcome: Outcome): void {
    const { bern, clock } = this.#sites;
    if (outcome === "unavailable") return;
    this.#count(outcome);
    const hasQuota = bern.state.volumes[volume]?.project !== undefined && "quota" in this.counts;
    const mayRefuse = hasQuota || clock.nowMs < this.#mayRefuseUntilMs || this.#isTooFull();
    const percent = () => Math.round(100 * dataShares(bern.cluster).needed);
    if (outcome !== "no_space" || !mayRefuse)
      assert.fail(`${volume}: ${outcome} at ${percent()} %`);
  }

  async #untilAllHostsWrite(): Promise<void> {
    const { bern, clock } = this.#sites;
    const noQuota = { name: project, usedBytesMax: null };
    assert.ok(await this.#operator.ask("POST /v1/projects/{name}/set", noQuota));
    const sinceMs = clock.nowMs;
    await bern.cluster.poll(async () => {
      await this.#watchSpace();
      return [...this.#operator.hosts].every(({ writtenMs }) => writtenMs > sinceMs);
    });
  }

  async #checkData(): Promise<void> {
    const { bern, oslo } = this.#sites;
    const operator = this.#operator;
    for (const { disk } of operator.hosts) assertNone(await this.#sites.complete(disk.check()));
    for (const { name, host, content } of operator.snapshots) {
      const wanted = { name: host.disk.name, snapshot: name, as: name, readOnly: true };
      await bern.call("POST /v1/volumes/{name}/clone", wanted);
      assertNone(await this.#sites.complete(host.disk.check(name, content)));
    }
    const [mirrored] = Object.values(bern.state.mirrors);
    if (mirrored === undefined) return;
    // The first site is lost, so the failover cannot make up for what the idle mirror has missed.
    bern.cluster.bricks.forEach((brick) => void bern.cluster.dismiss(brick));
    await oslo.call("POST /v1/mirrors/{name}/failover", { name: mirror, force: true });
    await oslo.cluster.until(() => Object.values(oslo.state.mirrors)[0]!.role === "primary");
    const disks = [...operator.hosts].flatMap(({ disk }) =>
      disk.name in oslo.state.volumes ? disk.expectIn(oslo.cluster, disk.name) : [],
    );
    assert.equal(disks.length, mirrored.members.length);
    for (const disk of disks) assertNone(await this.#sites.complete(disk.check()));
  }

  #count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }
}

function assertNone(finding: string | null): void {
  if (finding !== null) assert.fail(finding);
}
