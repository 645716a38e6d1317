import assert from "node:assert/strict";
import type { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { FieldsOf, RouteName } from "../../../control/api/client/api-call.ts";
import { Ballast, blockBytes, type Outcome } from "../engine/ballast.ts";
import { allModes, settingsFor } from "../mirrors/testing/mirror-scene.ts";
import type { SimSite, TwoSites } from "../mirrors/testing/two-sites.ts";
import { Host } from "./host.ts";

export const project = "red";
export const mirror = "far";
/** How the data are divided. Small volumes can get more copies, and the largest one cannot. */
const volumeShares = [0.08, 0.14, 0.26, 0.52];
const protections = [
  ...([2, 3, 3] as const).map((copies) => ({ copies, code: "off" as const })),
  ...(["2+1", "2+1", "2+2", "4+1", "4+2"] as const).map((code) => ({ code })),
];
const retryMs = 500;
const attemptsMax = 200;

export const features = [
  ...(["protect", "compress", "clone", "journal", "quota", "mirror", "drain"] as const),
  ...(["snapshot", "rollback", "pin", "destroy"] as const),
];
export type Feature = (typeof features)[number];

interface KnownSnapshot {
  readonly name: string;
  readonly host: Host;
  readonly content: Uint32Array;
}

/**
 * An operator who uses any feature on any volume, through the API, without thinking about space.
 * The cluster may refuse a request. Whatever it accepts, it must carry out.
 */
export class Operator {
  readonly hosts = new Set<Host>();
  /** With odd seeds, hosts overwrite their data with only this many distinct blocks. */
  readonly patternCount: number;
  snapshots: KnownSnapshot[] = [];
  /** With two seeds of four, hosts begin by overwriting this share of each volume. */
  readonly #scatteredShare: number;
  readonly #sites: TwoSites;
  readonly #site: SimSite;
  readonly #prng: Prng;
  readonly #say: (line: string) => void;
  readonly #onFault: (volume: string, outcome: Outcome) => void;
  #serial = 0;

  constructor(
    sites: TwoSites,
    seed: number,
    say: (line: string) => void,
    onFault: (volume: string, outcome: Outcome) => void,
  ) {
    this.#sites = sites;
    this.#site = sites.bern;
    this.#prng = sites.prng.fork();
    this.patternCount = seed % 2 === 1 ? this.#prng.between(2, 8) : 0;
    this.#scatteredShare = seed % 4 >= 2 ? 1 / 2 : 0;
    this.#say = say;
    this.#onFault = onFault;
  }

  /** Creates volumes of about this size in all, fills them, and overwrites parts of them. */
  async fill(totalBytes: number): Promise<void> {
    const prng = this.#prng;
    assert.ok(await this.ask("POST /v1/projects", { name: project }));
    const disks: Ballast[] = [];
    for (const share of volumeShares) {
      const name = this.#newName("volume");
      const sizeBytes = Math.round((share * totalBytes) / MiB) * MiB;
      const traits = { encrypt: prng.chance(0.3), ...(prng.chance(0.4) && { project }) };
      assert.ok(await this.ask("POST /v1/volumes", { name, sizeBytes, ...traits }));
      const disk = new Ballast(this.#site.cluster, name, sizeBytes, this.#serial);
      const count = sizeBytes / blockBytes;
      assert.equal(await this.#sites.complete(disk.fill({ first: 0, count })), count);
      for (let left = count / 128; left > 0; left -= 1) {
        assert.equal(
          await this.#sites.complete(disk.write(disk.chooseRun(prng, count, 8))),
          "good",
        );
      }
      disks.push(disk);
    }
    for (const disk of disks) this.#addHost(disk);
    for (const host of this.hosts) host.scatterCount = this.#scatteredShare * host.disk.blockCount;
  }

  /** Returns whether the cluster has accepted the request. */
  use(feature: Feature): Promise<boolean> {
    const prng = this.#prng;
    const host = prng.pick([...this.hosts]);
    const { name } = host.disk;
    const now = prng.chance(0.5);
    const uses = {
      protect: () => this.ask("POST /v1/volumes/{name}/set", { name, ...prng.pick(protections) }),
      compress: () => this.ask("POST /v1/volumes/{name}/set", { name, compress: true, now }),
      clone: () => this.#clone(host),
      journal: () => this.ask("POST /v1/volumes/{name}/journal", { name, windowSeconds: 3600 }),
      quota: () => this.#setQuota(),
      mirror: () => this.#mirror(name),
      drain: () => this.#drain(),
      snapshot: () => this.#snapshot(host),
      rollback: () => this.#rollBack(),
      pin: () => this.ask("POST /v1/volumes/{name}/pin", { name, brick: this.#anyBrick() }),
      destroy: () => this.#destroy(host),
    } satisfies Record<Feature, () => Promise<boolean>>;
    return uses[feature]();
  }

  /** Repeats a request until the cluster has accepted or refused it, and returns which. */
  async ask<Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>): Promise<boolean> {
    for (let attempt = 1; ; attempt += 1) {
      const reply = await this.#site.ask((api) => api(route, ...fields));
      const request = `${route} ${JSON.stringify(fields[0])}`;
      this.#say(`${request}: ${reply.ok ? "accepted" : reply.fault.message}`);
      if (reply.ok || reply.fault.code !== "unavailable") return reply.ok;
      assert.ok(attempt < attemptsMax, `${request}: ${reply.fault.message}`);
      await this.#sites.run(retryMs);
    }
  }

  async #snapshot(host: Host): Promise<boolean> {
    const name = this.#newName("snapshot");
    await host.stop();
    const wanted = { name, volumes: [host.disk.name], id: this.#site.newId() };
    const isTaken = await this.ask("POST /v1/snapshots", wanted);
    if (isTaken) this.snapshots.push({ name, host, content: host.disk.content() });
    host.start();
    return isTaken;
  }

  async #clone(host: Host): Promise<boolean> {
    const as = this.#newName("clone");
    await host.stop();
    const wanted = { name: host.disk.name, as, uuid: this.#site.newId() };
    const protection = this.#prng.pick(protections);
    const isMade = await this.ask("POST /v1/volumes/{name}/clone", { ...wanted, ...protection });
    if (isMade) this.#addHost(host.disk.expectIn(this.#site.cluster, as, this.#serial));
    host.start();
    return isMade;
  }

  async #rollBack(): Promise<boolean> {
    if (this.snapshots.length === 0) return false;
    const { name: snapshot, host, content } = this.#prng.pick(this.snapshots);
    await host.stop();
    const wanted = { name: host.disk.name, snapshot, force: true, id: this.#site.newId() };
    const isDone = await this.ask("POST /v1/volumes/{name}/rollback", wanted);
    if (isDone) host.disk.rollBack(content);
    host.start();
    return isDone;
  }

  /** Destroys a clone or its source. Other volumes stay, so that the bricks stay full. */
  async #destroy(host: Host): Promise<boolean> {
    const { name } = host.disk;
    const roots = Object.values(this.#site.state.volumes).map((volume) => ({
      name: volume.name,
      branch: (volume.origins.at(-1) ?? volume).branch,
    }));
    const own = roots.find((root) => root.name === name)!;
    if (!roots.some((root) => root !== own && root.branch === own.branch)) return false;
    await host.stop();
    await this.ask("POST /v1/volumes/{name}/delete", { name, now: true, force: true });
    if (name in this.#site.state.volumes) {
      host.start();
      return false;
    }
    this.snapshots = this.snapshots.filter((snapshot) => snapshot.host !== host);
    return this.hosts.delete(host);
  }

  /** Sets a quota near what the project's volumes take, so that it is reached in many runs. */
  #setQuota(): Promise<boolean> {
    const owned = Object.values(this.#site.state.volumes).filter((volume) => volume.project);
    const bytes = owned.reduce((sum, { sizeBytes }) => sum + 2 * sizeBytes, MiB);
    const usedBytesMax = Math.round(bytes * (0.8 + 0.6 * this.#prng.unit()));
    return this.ask("POST /v1/projects/{name}/set", { name: project, usedBytesMax });
  }

  #mirror(volume: string): Promise<boolean> {
    const settings = { name: mirror, ...settingsFor(this.#prng.pick(allModes)) };
    if (Object.keys(this.#site.state.mirrors).length > 0) {
      return this.ask("POST /v1/mirrors/{name}/set", { ...settings, add: [volume] });
    }
    const wanted = { volumes: [volume], to: this.#sites.oslo.name, id: this.#site.newId() };
    return this.ask("POST /v1/mirrors", { ...settings, ...wanted });
  }

  #drain(): Promise<boolean> {
    return this.ask("POST /v1/bricks/{number}/drain", { number: this.#anyBrick() });
  }

  #anyBrick() {
    return this.#prng.pick(this.#site.cluster.bricks);
  }

  #newName(kind: string): string {
    this.#serial += 1;
    return `${kind}${this.#serial}`;
  }

  #addHost(disk: Ballast): void {
    const onFault = (outcome: Outcome) => this.#onFault(disk.name, outcome);
    const host = new Host(this.#site, disk, this.#prng.fork(), this.patternCount, onFault);
    this.hosts.add(host);
    host.start();
  }
}
