import { appendFileSync, chmodSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../brick/sizes.ts";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import type { RealCluster } from "../harness/real-cluster-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";
import { killTools, runTool } from "../harness/run-tool-io.ts";
import { Database } from "./database-io.ts";
import { faultRound, inflict } from "./faults-io.ts";
import { HostDisk } from "./host-disk-io.ts";
import { latencyAt, type RunRecord, type SiteName, siteNames } from "./record.ts";
import { sampleSite } from "./sample-io.ts";
import {
  judgeFullness,
  judgeGrowth,
  judgeHealth,
  judgePauses,
  judgeSpaceLeft,
  type Verdict,
} from "./verdicts.ts";

/**
 * Short tests miss leaks, and faults that need several features and a used disk. So a database
 * runs for long on full bricks, with snapshots, backups and a mirror, while bricks keep failing.
 * At the end, the primary site and its host die under load, and every copy of the data is checked.
 */

export interface EndurancePlan {
  readonly minutes: number;
  /** Transactions a second. */
  readonly rate: number;
  /** The space of one brick. */
  readonly capacityBytes: number;
  /** The folder for logs and samples. */
  readonly out: string;
}

const [bricks, copies] = [3, 2];
/** The database's share of the bricks at first. Its log and the snapshots bring that to 75 %. */
const databaseShare = 0.66;
/** A share of the free space. The database's first writes fill the rest of the bricks' logs. */
const preconditionShare = 0.97;
const sampleEveryMs = 10_000;
/** Each quarter of a run has whole rounds of faults: one for each this many minutes of the run. */
const minutesPerRound = 90;
const faultEveryMsMin = 60_000;
const backupEverySecondsMin = 300;
/** The time that garbage collection gets to free what the deleted snapshots have kept. */
const spaceReturnMs = 240_000;
/** The limit for steps that move the whole volume. */
const copyMsMax = 3_600_000;

export class Endurance {
  readonly record: RunRecord = {
    startMs: 0,
    endMs: 0,
    transactions: [],
    samples: [],
    faultsMs: [],
  };
  readonly verdicts: Verdict[] = [];
  readonly #plan: EndurancePlan;
  readonly #say: (line: string) => void;
  readonly #hostFolder = mkdtempSync(join(tmpdir(), "endisk-endurance-"));
  readonly #copyMountPoint = join(this.#hostFolder, "copy");
  readonly #disk = new HostDisk(this.#hostFolder);
  readonly #database: Database;
  readonly #sites: RealSites;
  readonly #clusters: Record<SiteName, RealCluster>;
  readonly #recoveryFile: string;
  readonly #stop = new AbortController();
  readonly #logTimer = setInterval(() => this.#saveBrickLogs(), 1000);
  #load: Promise<unknown> | null = null;

  constructor(plan: EndurancePlan, say: (line: string) => void) {
    this.#plan = plan;
    this.#say = say;
    const usableBytes = (bricks * plan.capacityBytes) / copies;
    this.#database = new Database(join(this.#hostFolder, "postgres"), databaseShare * usableBytes);
    this.#sites = new RealSites({
      ...{ bricks, capacity: `${plan.capacityBytes}B`, restart: false, peerEncryption: "on" },
      ...{ volumes: [`db:${Math.floor(usableBytes / MiB)}MiB`], delayMs: 1, lossChance: 0 },
    });
    this.#clusters = { primary: this.#sites.bern, secondary: this.#sites.oslo };
    this.#recoveryFile = join(this.#sites.bern.folder, "recovery.txt");
  }

  async run(): Promise<void> {
    await this.#setUp();
    const load = this.#database.runLoad(this.#plan.rate);
    this.#load = load;
    const loadFails = load.then(({ output }) => Promise.reject(new Error(`pgbench: ${output}`)));
    await Promise.race([loadFails, this.#endure()]);
    const backup = await Promise.race([loadFails, this.#backUp()]);
    await Promise.race([loadFails, this.#checkSpaceReturns()]);
    await Promise.race([loadFails, this.#waitForMirror()]);

    this.#say("killing the primary site and its host");
    const { primary, secondary } = this.#clusters;
    await primary.killAll(this.#sites.bricks);
    await this.#crashHost();
    this.#sayLatency();
    this.note(judgePauses(this.record));
    await this.#endisk(secondary, "mirror failover db --force");
    await this.#check("second site", (image) => this.#endisk(secondary, "volume export db", image));
    // The old primary serves its volume only while it cannot hear of the failover.
    await secondary.stop();
    this.#stop.signal.throwIfAborted();
    await primary.start();
    await this.#check("volume", (image) => this.#endisk(primary, "volume export db", image));
    await primary.stop();
    const restore = ["backup", "restore", backup.id, "--recovery-file", this.#recoveryFile, "--to"];
    await this.#check("backup", (image) => endisk(...restore, image), backup.askedMs);
  }

  note(verdict: Verdict): void {
    this.verdicts.push(verdict);
    this.#say(`${verdict.holds ? "ok" : "FAILED"}  ${verdict.text}`);
  }

  async dispose(): Promise<void> {
    this.#stop.abort();
    await this.#crashHost().catch(console.error);
    killTools();
    await runTool("umount", ["--lazy", this.#copyMountPoint]);
    await this.#sites.dispose();
    clearInterval(this.#logTimer);
    this.#saveBrickLogs();
    rmSync(this.#hostFolder, { recursive: true, force: true });
  }

  async #setUp(): Promise<void> {
    const { primary } = this.#clusters;
    await this.#sites.start();
    this.#say("preconditioning the bricks");
    await Promise.all(siteNames.map((site) => this.#precondition(this.#clusters[site])));
    await this.#sites.pair();
    chmodSync(this.#hostFolder, 0o711);
    this.#say("filling the database");
    await this.#disk.format(
      this.#sites.bricks.map((brick) => primary.portal(brick)),
      "db",
    );
    const version = await this.#database.create(this.#disk.mountPoint);
    this.#say(
      `PostgreSQL ${version} is ready; making the first backup and the mirror's first copy`,
    );
    const repository = join(primary.folder, "repository");
    mkdirSync(repository);
    const place = ["--at", repository, "--recovery-file", this.#recoveryFile];
    await this.#endisk(primary, "repository create offsite", ...place);
    const every = `${backupEverySeconds(this.#plan.minutes)}s`;
    await this.#endisk(primary, `backup schedule db --every ${every} --keep hourly=2`);
    await this.#endisk(primary, "snapshot schedule --volume db --keep hourly=1");
    await this.#endisk(primary, "mirror create db --volume db --to oslo --mode remote-sync --wait");
  }

  /**
   * Fills a site once. A new brick's log grows to the capacity over up to an hour, which cannot be
   * told from a leak. The restart frees the memory of the fill, in which a leak could hide.
   */
  async #precondition(cluster: RealCluster): Promise<void> {
    const { space } = await cluster.status();
    const mib = Math.floor((preconditionShare * space.freeBytes) / copies / MiB);
    const fill = `head -c ${mib}M /dev/urandom | "$0" volume import filler - --force --data "$1"`;
    const args = ["-c", fill, endiskPath, cluster.data];
    await outputOf(runProgram, "sh", args, { timeoutMs: copyMsMax });
    await this.#endisk(cluster, "volume delete filler --now");
    const isEmpty = async () => (await cluster.status()).space.usedBytes < space.capacityBytes / 10;
    await cluster.waitFor("the filler's space", isEmpty, { limitMs: copyMsMax });
    await cluster.stop();
    this.#stop.signal.throwIfAborted();
    await cluster.start();
  }

  async #endure(): Promise<void> {
    const { record } = this;
    const { minutes, rate } = this.#plan;
    this.#say(`pgbench tries ${rate} transactions a second, for ${minutes} minutes`);
    record.startMs = Date.now();
    record.endMs = record.startMs + 60_000 * minutes;
    const evenMs =
      (60_000 * minutes) / (4 * faultRound.length * Math.ceil(minutes / minutesPerRound));
    const everyMs = Math.max(evenMs, faultEveryMsMin);
    const backupTimes = new Set<string | undefined>();
    for (let dueMs = record.startMs + everyMs / 3; dueMs < record.endMs; dueMs += everyMs) {
      await this.#sampleUntil(dueMs);
      const fault = faultRound[record.faultsMs.length % faultRound.length]!;
      this.#say(`${fault.site}: ${fault.kind} brick ${fault.brick}`);
      record.faultsMs.push(Date.now());
      await inflict(this.#clusters[fault.site], fault, this.#stop.signal);
      const { items } = await this.#clusters.primary.callApi("GET /v1/backup-status");
      backupTimes.add(items[0]!.lastGoodAt);
    }
    await this.#sampleUntil(record.endMs);
    backupTimes.delete(undefined);
    // `endisk status` calls a backup old after two periods.
    const holds = backupTimes.size >= Math.floor(minutes / 10);
    this.note({ holds, text: `the schedule has made ${backupTimes.size} backups` });
    const { items } = await this.#clusters.primary.callApi("GET /v1/snapshots", {});
    const takenAt = items.find(({ scheduled }) => scheduled)?.takenAt ?? "";
    const age = Math.round((Date.now() - Date.parse(takenAt)) / 60_000);
    this.note({ holds: age <= 62, text: `the hourly snapshot is ${age} minutes old` });
    for (const verdict of [judgeFullness(record), ...judgeHealth(record)]) this.note(verdict);
    if (everyMs > evenMs) this.#say("not checked: growth, for which this run is too short");
    else for (const verdict of judgeGrowth(record)) this.note(verdict);
  }

  async #sampleUntil(untilMs: number): Promise<void> {
    do {
      const atMs = Date.now();
      const { blocks, bfree, bsize } = await statfs(this.#disk.mountPoint);
      const dataBytes = copies * (blocks - bfree) * bsize;
      for (const site of siteNames) {
        const measured = await sampleSite(this.#clusters[site], this.#sites.bricks);
        const sample = { atMs, site, dataBytes, ...measured };
        this.record.samples.push(sample);
        this.#save("samples.jsonl", `${JSON.stringify(sample)}\n`);
      }
      await this.#disk.dropCache();
      const pauseMs = Math.max(0, Math.min(atMs + sampleEveryMs, untilMs) - Date.now());
      await sleep(pauseMs, null, { signal: this.#stop.signal });
    } while (Date.now() < untilMs);
  }

  /** This backup is incremental, so it depends on all that were made during the faults. */
  async #backUp() {
    const askedMs = Date.now();
    const made = await this.#endisk(this.#clusters.primary, "backup create db --json");
    return { askedMs, id: JSON.parse(made).items[0].id as string };
  }

  /**
   * A snapshot keeps more space as it ages, which looks like a leak. So all are deleted, under load
   * and without a restart, and then only the data may be left.
   */
  async #checkSpaceReturns(): Promise<void> {
    const { primary } = this.#clusters;
    this.#say("deleting the schedules and their snapshots");
    await this.#endisk(primary, "backup schedule db --off");
    await this.#endisk(primary, "snapshot schedule --volume db --off");
    const { items } = await primary.callApi("GET /v1/snapshots", {});
    for (const { name } of items.filter(({ scheduled }) => scheduled)) {
      await this.#endisk(primary, "snapshot delete", name);
    }
    // Garbage collection hurries only for a snapshot that was taken by hand.
    await this.#endisk(primary, "snapshot create last --volume db");
    await this.#endisk(primary, "snapshot delete last");
    const deletedMs = Date.now();
    await this.#sampleUntil(deletedMs + spaceReturnMs);
    this.note(judgeSpaceLeft(this.record, deletedMs));
  }

  /** A mirror that is not strict has every acknowledged write only while it is protected. */
  async #waitForMirror(): Promise<void> {
    const { primary } = this.#clusters;
    const isProtected = async () =>
      (await primary.callApi("GET /v1/mirrors")).items[0]!.protected === true;
    await primary.waitFor("a protected mirror", isProtected, { limitMs: copyMsMax });
  }

  async #crashHost(): Promise<void> {
    const initiatorLog = await this.#disk.cutOff();
    const serverLog = await this.#database.crash();
    await this.#load;
    await this.#disk.unmount();
    this.#save("initiator.log", initiatorLog);
    this.#save("postgres.log", serverLog);
    this.record.transactions = this.#database.readTransactions();
  }

  #sayLatency(): void {
    const { transactions, startMs, faultsMs } = this.record;
    const rate = Math.round((1000 * transactions.length) / (transactions.at(-1)!.endMs - startMs));
    const [median, p99, most] = [50, 99, 100].map((at) => Math.round(latencyAt(transactions, at)));
    this.#say(`${rate} transactions a second, with ${faultsMs.length} faults`);
    this.#say(`latency: median ${median} ms, 99th percentile ${p99} ms, longest ${most} ms`);
  }

  /** Checks a copy of the volume, which must have all that was acknowledged before `untilMs`. */
  async #check(name: string, writeImage: (path: string) => Promise<unknown>, untilMs = Infinity) {
    const image = join(this.#clusters.primary.folder, "copy.img");
    await writeImage(image);
    const acknowledged = this.record.transactions.filter(({ endMs }) => endMs < untilMs);
    this.#stop.signal.throwIfAborted();
    const verdicts = await this.#database.checkImage(image, this.#copyMountPoint, acknowledged);
    for (const { holds, text } of verdicts) {
      this.note({ holds, text: `${name}: ${text}` });
    }
    rmSync(image);
  }

  #endisk(cluster: RealCluster, words: string, ...args: string[]): Promise<string> {
    return endisk(...words.split(" "), ...args, "--data", cluster.data);
  }

  #saveBrickLogs(): void {
    const time = new Date().toISOString().slice(11, 19);
    for (const site of siteNames) {
      const lines = this.#clusters[site].lines.splice(0);
      this.#save(`${site}.log`, lines.map((line) => `${time}  ${line}\n`).join(""));
    }
  }

  #save(file: string, text: string): void {
    appendFileSync(join(this.#plan.out, file), text);
  }
}

/**
 * The shortest period that divides a quarter of the run, so that backups meet the same faults in
 * each. With 4.5 backups in a quarter, the mean memory of a site went up and down by 6 %.
 */
function backupEverySeconds(minutes: number): number {
  const quarterSeconds = Math.max((60 * minutes) / 4, backupEverySecondsMin);
  return Math.round(quarterSeconds / Math.floor(quarterSeconds / backupEverySecondsMin));
}

function endisk(...args: string[]): Promise<string> {
  return outputOf(runProgram, endiskPath, args, { timeoutMs: copyMsMax });
}
