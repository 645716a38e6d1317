import assert from "node:assert/strict";
import {
  isSynchronous,
  type MirrorMode,
  type MirrorRecord,
  mirrorModes,
} from "../../../../brick/cluster/records/mirrors.ts";
import type { MirrorReport } from "../../../../brick/mirror/mirror-report.ts";
import { type BrickNumber, MiB, sectorBytes, sectorsPerGrain } from "../../../../brick/sizes.ts";
import type { FieldsOf } from "../../../../control/api/client/api-call.ts";
import { holderOf } from "../../../../control/state/mirrors/mirror-commands.ts";
import type { Asked } from "../../engine/known-disk.ts";
import { wallStartMs } from "../../platform/sim-clock.ts";
import type { SiteMessage } from "../../platform/sim-site-network.ts";
import { CrashHistory, type Image } from "./crash-history.ts";
import { type Area, bytesOf, type Kind, MirrorLoad, valuesOf } from "./mirror-load.ts";
import { type SimSite, TwoSites, type TwoSitesOptions } from "./two-sites.ts";

export const allModes = Object.keys(mirrorModes) as MirrorMode[];
export const name = "db";
/** Where the first shard of volume `data` ends, and the second begins. */
const shardEndBytes = 64 * MiB;
const areas: readonly Area[] = [
  { volume: "data", firstSector: shardEndBytes / sectorBytes - 256, sectorCount: 512 },
  { volume: "log", firstSector: 0, sectorCount: 256 },
];
/** In the history, the first sector of volume `log`, and of the second shard of `data`. */
export const [logSector, shardEndSector] = [512, 256];
/** Sites of one brick each, which are quicker to simulate. */
export const small = { bricks: 1, copies: 1 } as const;
const volumes = areas.map(({ volume }) => volume);
const sectorCount = areas.reduce((sum, area) => sum + area.sectorCount, 0);
/** `network-sync` answers no write that comes this much later than one that the secondary lacks. */
const unacknowledgedMsMax = 1000;

export type Settings = Omit<FieldsOf<"POST /v1/mirrors/{name}/set">[0] & object, "name">;

/** What an operator would give for this mode. */
export function settingsFor(mode: MirrorMode): Settings {
  if (mode === "async") return { mode, everySeconds: 5 };
  return mirrorModes[mode].hasFec ? { mode, bytesPerSecondMax: 50 * MiB } : { mode };
}

/** The time in which one site is the primary, from a failover or a rollback to its next one. */
interface Era {
  readonly site: SimSite;
  readonly history: CrashHistory;
  readonly loads: MirrorLoad[];
  endMs: number;
  /** Until when the site's record has said "protected". It is infinite while it does. */
  protectedUntilMs: number;
  hasHadNetworkSync: boolean;
}

/**
 * Two paired sites, with a mirror of the volumes `data` and `log` from bern to oslo. It keeps the
 * history of each primary, and holds every snapshot and failover to what the mirror has promised.
 */
export class MirrorScene {
  readonly sites: TwoSites;
  readonly bern: SimSite;
  readonly oslo: SimSite;
  readonly #eras: Era[] = [];
  #lastValue = 0;

  private constructor(sites: TwoSites) {
    this.sites = sites;
    this.bern = sites.bern;
    this.oslo = sites.oslo;
    for (const site of [this.bern, this.oslo]) site.onState = () => this.#noteProtection(site);
    this.#beginEra(this.bern, new Array(sectorCount).fill(0));
  }

  /** The sites and the volumes, but no mirror yet. */
  static async prepare(options: TwoSitesOptions = {}): Promise<MirrorScene> {
    const sites = await TwoSites.begin(options);
    const { encrypt = false } = options;
    await sites.pair();
    await sites.bern.createVolume("data", { encrypt });
    await sites.bern.createVolume("log", { encrypt, sizeBytes: 8 * MiB });
    return new MirrorScene(sites);
  }

  /** A mirror that is in sync. */
  static async begin(mode: MirrorMode, settings: Settings = {}, options: TwoSitesOptions = {}) {
    const scene = await MirrorScene.prepare(options);
    await scene.create(mode, settings);
    await scene.untilInSync();
    return scene;
  }

  get dials() {
    return this.sites.link.dials;
  }

  get nowMs(): number {
    return this.sites.clock.nowMs;
  }

  record(site: SimSite): MirrorRecord | undefined {
    return Object.values(site.state.mirrors).find((mirror) => mirror.name === name);
  }

  /** The brick that serves the mirror, or did so last. */
  servingBrick(site: SimSite): BrickNumber {
    const mirror = this.record(site);
    return (mirror && holderOf(site.state, mirror)?.brick) ?? 1;
  }

  report(site: SimSite): MirrorReport | undefined {
    const reports = site.cluster.nodes.get(this.servingBrick(site))?.mirrors.reports();
    return reports?.find(({ id }) => id === this.record(site)?.id);
  }

  /** Waits for a condition, and describes both sites if it does not come. */
  async until(holds: () => boolean, limitMs = 120_000): Promise<void> {
    const end = await this.sites.clock.run({ until: holds, untilMs: this.nowMs + limitMs });
    if (end !== "until") assert.fail(`not within ${limitMs} ms: ${holds}\n${this.describe()}`);
  }

  describe(): string {
    const line = (site: SimSite) => JSON.stringify([this.record(site), this.report(site)]);
    return `at ${this.nowMs} ms\nbern: ${line(this.bern)}\noslo: ${line(this.oslo)}`;
  }

  // What operators do.

  async create(mode: MirrorMode, settings: Settings = {}): Promise<void> {
    const wanted = { name, to: "oslo", volumes, id: this.bern.newId() };
    const all = { ...settingsFor(mode), ...settings, ...wanted };
    await this.bern.order((api) => api("POST /v1/mirrors", all));
  }

  async set(settings: Settings, site = this.bern): Promise<void> {
    await site.order((api) => api("POST /v1/mirrors/{name}/set", { ...settings, name }));
  }

  /** Waits until the secondary has all that was written before, and the mode's promise holds. */
  async untilInSync(primary = this.bern, limitMs = 120_000): Promise<void> {
    const secondary = this.sites.otherThan(primary);
    const sinceMs = wallStartMs + this.nowMs;
    await this.until(() => {
      const [ours, theirs] = [this.record(primary), this.record(secondary)];
      if (ours?.role !== "primary" || theirs?.role !== "secondary") return false;
      if (!theirs.isConsistent || ours.snapshot !== null) return false;
      if (ours.isProtected !== isSynchronous(ours.settings.mode)) return false;
      if (ours.members.some(({ isCopied }) => !isCopied)) return false;
      if (ours.settings.mode === "async") {
        const lagMs = this.report(primary)?.lagMs ?? Number.POSITIVE_INFINITY;
        return ours.syncedMs >= sinceMs || wallStartMs + this.nowMs - lagMs > sinceMs + 1;
      }
      const { lagMs = null, isConnected = false } = this.report(secondary) ?? {};
      // Only a stream takes the secondary beyond the time that its resync has committed.
      const reachesMs = wallStartMs + this.nowMs - (lagMs ?? Number.POSITIVE_INFINITY);
      return isConnected && reachesMs >= Math.max(sinceMs, theirs.syncedMs + 2);
    }, limitMs);
  }

  /** Fails over, and checks what the site has then. Returns until when it has all writes. */
  async failOver(site: SimSite, force: boolean): Promise<number> {
    await this.stopLoad(site);
    const isFenced = this.record(site)!.role === "fenced";
    await site.order((api) => api("POST /v1/mirrors/{name}/failover", { name, force }));
    return isFenced ? this.finishFailover(site, false, site) : this.finishFailover(site, force);
  }

  /** The second half of `failOver`. Unless it `mayLose`, the site gets all that `source` had. */
  async finishFailover(site: SimSite, mayLose: boolean, source = this.sites.otherThan(site)) {
    const promisedMs = this.#promisedMs(site);
    await this.until(() => this.record(site)!.role === "primary");
    const { syncedMs } = this.record(site)!;
    const image = await this.imageOf(site);
    const reachesMs = mayLose
      ? this.#holdToPromises(site, image, promisedMs, syncedMs)
      : this.#holdTo(this.#eraOf(source), image, this.nowMs);
    this.#beginEra(site, image);
    return reachesMs;
  }

  async demote(site: SimSite): Promise<void> {
    await site.order((api) => api("POST /v1/mirrors/{name}/demote", { name }));
    await this.until(() => this.record(site)!.role === "secondary");
  }

  /** Takes an operator's snapshot of both volumes, and returns its id. */
  async snapshot(site: SimSite): Promise<string> {
    const id = site.newId();
    await site.order((api) => api("POST /v1/snapshots", { id, name: `s${id}`, volumes }));
    return id;
  }

  async rollBack(site: SimSite, volume: string, snapshotId: string): Promise<void> {
    await this.stopLoad(site);
    const wanted = { name: volume, snapshot: `s${snapshotId}`, force: true, id: site.newId() };
    await site.order((api) => api("POST /v1/volumes/{name}/rollback", wanted));
    this.#beginEra(site, await this.imageOf(site));
  }

  // What hosts do.

  startLoad(site = this.bern, pace: { hosts?: number; pauseMsMax?: number } = {}): MirrorLoad {
    const { history, loads } = this.#eraOf(site);
    const newValue = () => (this.#lastValue += 1);
    const prng = this.sites.prng.fork();
    loads.push(new MirrorLoad({ site, areas, history, prng, newValue }, pace));
    return loads.at(-1)!;
  }

  /** Waits until the commands in flight have ended, and checks the answers that hosts have got. */
  async stopLoad(site = this.bern): Promise<void> {
    const loads = this.#eras.flatMap((era) => (era.site === site ? era.loads : []));
    await this.sites.complete(Promise.all(loads.map((load) => load.stop())));
    for (const { violations } of loads) assert.deepEqual(violations, []);
  }

  /** Starts one command at the serving brick. The sectors are numbered as in the history. */
  issue(kind: Kind, first: number, count = 8, site = this.bern): Asked {
    const asked: Asked = { outcome: null };
    const load = this.#eraOf(site).loads.at(-1) ?? this.startLoad(site, { hosts: 0 });
    const node = site.cluster.nodes.get(this.servingBrick(site))!;
    load.command(kind, { first, count }, node).then((outcome) => Object.assign(asked, { outcome }));
    return asked;
  }

  async outcomeOf(asked: Asked): Promise<string> {
    await this.until(() => asked.outcome !== null);
    return asked.outcome!;
  }

  /** Sends a command that must be answered with GOOD, and returns how long that took. */
  async good(kind: Kind, first: number, count = 8, site = this.bern): Promise<number> {
    const startMs = this.nowMs;
    assert.equal(await this.outcomeOf(this.issue(kind, first, count, site)), "good");
    return this.nowMs - startMs;
  }

  /** Writes new values to every sector of the areas. */
  async fill(site = this.bern): Promise<void> {
    let first = 0;
    for (const { volume, firstSector, sectorCount } of areas) {
      const values = Array.from({ length: sectorCount }, () => (this.#lastValue += 1));
      const issued = this.#eraOf(site).history.write(first, values);
      await site.write(volume, firstSector * sectorBytes, bytesOf(values));
      issued.answered();
      first += sectorCount;
    }
  }

  // Faults.

  /** Moves bern's gateways to a brick that leads no shard, so that a test sees their messages. */
  async serveApartFromShards(): Promise<void> {
    const { bern } = this;
    const leads = (brick: BrickNumber) =>
      bern.state.shards.some(({ primary }) => primary === brick);
    const brick = bern.cluster.bricks.find((brick) => !leads(brick))!;
    assert.ok((await bern.run(({ volumes }) => volumes.open("data")!.moveTo(brick)))?.ok);
    await this.untilInSync();
  }

  /** Ends the session at both sites at once. */
  resetConnections(): void {
    for (const end of this.sites.link.connections) end.reset();
  }

  /** Keeps back the chosen messages of a site, until `release` sends them after all. */
  holdBack(site: SimSite, isChosen: (message: SiteMessage) => boolean) {
    const { link } = this.sites;
    const held: (() => void)[] = [];
    link.tamper = (from, message) => {
      if (from.port.site !== site.name || !isChosen(message)) return [message];
      held.push(() => from.inject(message));
      return [];
    };
    const drop = () => Object.assign(link, { tamper: null });
    const release = () => {
      drop();
      for (const send of held) send();
    };
    return { count: () => held.length, drop, release };
  }

  /** The bytes that the site has put on the link, by TCP and by UDP. */
  sentBytes(site: SimSite): number {
    const { messageBytes, packetBytes } = this.sites.link.sentBy(site.name);
    return messageBytes + packetBytes;
  }

  // Checks.

  /** A snapshot at the secondary must hold what a failover promises. Returns as `failOver` does. */
  async checkSnapshot(site = this.oslo): Promise<number> {
    const promisedMs = this.#promisedMs(site);
    const { syncedMs } = this.record(site)!;
    return this.#holdToPromises(site, await this.imageOf(site), promisedMs, syncedMs);
  }

  /** The volumes must be in a state in which bern could have crashed, however long ago. */
  async checkCrashState(site: SimSite): Promise<void> {
    this.#holdTo(this.#eraOf(this.bern), await this.imageOf(site), 0);
  }

  /** Without hosts and faults, the secondary must become equal to the primary by itself. */
  async checkEqual(primary = this.bern, limitMs = 120_000): Promise<void> {
    await this.stopLoad(primary);
    const image = await this.imageOf(primary);
    this.#holdTo(this.#eraOf(primary), image, this.nowMs);
    await this.untilInSync(primary, limitMs);
    const theirs = await this.imageOf(this.sites.otherThan(primary));
    const sector = image.findIndex((value, at) => value !== theirs[at]);
    assert.ok(sector < 0, `sector ${sector} has ${theirs[sector]}, not ${image[sector]}`);
  }

  /** The areas as a new snapshot has them. */
  async imageOf(site: SimSite): Promise<Image> {
    const id = await this.snapshot(site);
    const image = await this.imageIn(site, id);
    await site.ask((api) => api("POST /v1/snapshots/{name}/delete", { name: `s${id}` }));
    return image;
  }

  async imageIn(site: SimSite, snapshotId: string): Promise<Image> {
    const parts: Buffer[] = [];
    for (const { volume, firstSector, sectorCount } of areas) {
      const length = sectorCount / sectorsPerGrain;
      const grains = Array.from({ length }, (_, at) => firstSector / sectorsPerGrain + at);
      parts.push(await site.readSnapshot(snapshotId, volume, grains));
    }
    return valuesOf(Buffer.concat(parts));
  }

  /** Until when the other site's protection covers what its hosts were told. 0 if it never has. */
  #promisedMs(site: SimSite): number {
    return Math.min(this.nowMs, this.#eraOf(this.sites.otherThan(site)).protectedUntilMs);
  }

  #holdToPromises(site: SimSite, image: Image, promisedMs: number, syncedMs: number): number {
    const era = this.#eraOf(this.sites.otherThan(site));
    const isFollowing =
      this.#eras.lastIndexOf(era) > this.#eras.findLastIndex((e) => e.site === site);
    const isPromised = promisedMs > 0 && isFollowing;
    // The record's time is rounded down, and so never claims too much.
    const earliestMs = syncedMs - wallStartMs;
    if (isPromised && !era.hasHadNetworkSync) {
      return this.#holdTo(era, image, Math.max(promisedMs, earliestMs));
    }
    if (isPromised) {
      const written = era.loads.flatMap((load) => load.written);
      const lastMs = written.reduce(
        (lastMs, { issuedMs, answeredMs }) =>
          answeredMs < Math.floor(promisedMs) ? Math.max(lastMs, issuedMs) : lastMs,
        0,
      );
      return this.#holdTo(era, image, Math.max(lastMs - unacknowledgedMsMax, earliestMs));
    }
    const eras = this.#eras.filter(({ endMs }) => endMs >= earliestMs);
    const fitting = eras.findLast(({ history }) => history.check(image, earliestMs) === null);
    return this.#holdTo(fitting ?? era, image, earliestMs);
  }

  #holdTo({ history, site }: Era, image: Image, earliestMs: number): number {
    const wrong = history.check(image, earliestMs);
    if (wrong !== null) assert.fail(`no crash state of ${site.name}: ${wrong}\n${this.describe()}`);
    return history.latestCrashMs(image) as number;
  }

  #eraOf(site: SimSite): Era {
    return this.#eras.findLast((era) => era.site === site) ?? this.#eras[0]!;
  }

  #beginEra(site: SimSite, image: Image): void {
    for (const era of this.#eras) {
      if (era.site === site) era.endMs = Math.min(era.endMs, this.nowMs);
    }
    const history = new CrashHistory(this.sites.clock, image);
    const promise = { protectedUntilMs: 0, hasHadNetworkSync: false };
    this.#eras.push({ site, history, loads: [], endMs: Number.POSITIVE_INFINITY, ...promise });
    this.#noteProtection(site);
  }

  #noteProtection(site: SimSite): void {
    const [era, mirror] = [this.#eraOf(site), this.record(site)];
    if (era.site !== site) return;
    era.hasHadNetworkSync ||= mirror?.settings.mode === "network-sync";
    era.protectedUntilMs = mirror?.isProtected
      ? Number.POSITIVE_INFINITY
      : Math.min(era.protectedUntilMs, era.history.nowMs());
  }
}
