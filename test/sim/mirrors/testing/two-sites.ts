import assert from "node:assert/strict";
import type { ClusterState } from "../../../../brick/cluster/cluster-state.ts";
import { faultText } from "../../../../brick/mirror/mirror-session.ts";
import { Prng } from "../../../../brick/platform/prng.ts";
import { type BrickNumber, MiB } from "../../../../brick/sizes.ts";
import type { Hold } from "../../../../brick/volume/holds.ts";
import type { Volume, VolumeFault } from "../../../../brick/volume/volume.ts";
import type { AdminReply } from "../../../../control/api/api.ts";
import type { Api, FieldsOf, RouteName } from "../../../../control/api/client/api-call.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { emptyClusterState } from "../../../../control/state/cluster-machine.ts";
import { patiently } from "../../engine/scene.ts";
import { BrickStopped, type EventOwner, SimClock } from "../../platform/sim-clock.ts";
import { SimSiteNetwork } from "../../platform/sim-site-network.ts";
import { SimCluster, type SimClusterOptions, slowScrub } from "../../sim-cluster.ts";
import { holdVolume } from "../../testing/hold-volume.ts";
import { apiAt } from "../../testing/sim-api.ts";

const waitMsMax = 180_000;
const retryAfterMs = 200;
const attemptsMax = 50;

export interface TwoSitesOptions extends Partial<SimClusterOptions> {
  /** Overrides the options for the second site. */
  readonly oslo?: Partial<SimClusterOptions>;
}

/**
 * Two clusters of the product's own bricks, on one clock and from one seed. Each has a network of
 * its own, and `link` joins them. Each helper advances simulated time as far as it needs.
 */
export class TwoSites {
  readonly clock = new SimClock();
  readonly prng: Prng;
  readonly link: SimSiteNetwork;
  readonly bern: SimSite;
  readonly oslo: SimSite;

  private constructor({ oslo, seed = 1, ...options }: TwoSitesOptions) {
    this.prng = new Prng(seed);
    this.link = new SimSiteNetwork(this.clock, this.prng.fork());
    this.bern = new SimSite(this, "bern", options);
    this.oslo = new SimSite(this, "oslo", { ...options, ...oslo });
  }

  /** Creates both clusters, by default of three bricks. They have no volumes and are not paired. */
  static async begin(options: TwoSitesOptions = {}): Promise<TwoSites> {
    const sites = new TwoSites(options);
    for (const { cluster } of [sites.bern, sites.oslo]) await cluster.createBricks();
    for (const { cluster } of [sites.bern, sites.oslo]) await cluster.settled();
    return sites;
  }

  /** Pairs the sites as operators do, and returns the pairing's id. */
  async pair(): Promise<string> {
    const { bern, oslo } = this;
    const hasPorts = ({ state }: SimSite) =>
      Object.values(state.bricks).every(({ siteAddress }) => siteAddress !== undefined);
    await this.until(() => hasPorts(bern) && hasPorts(oslo));
    const { token } = await oslo.order((api) => api("POST /v1/site-tokens", { name: "bern" }));
    await bern.order((api) => api("POST /v1/sites", { name: "oslo", token }));
    return Object.keys(bern.state.sites)[0]!;
  }

  otherThan(site: SimSite): SimSite {
    return site === this.bern ? this.oslo : this.bern;
  }

  run(durationMs: number): Promise<void> {
    return this.bern.cluster.world.runFor(durationMs);
  }

  until(holds: () => boolean, limitMs = waitMsMax): Promise<void> {
    return this.bern.cluster.world.runUntil(holds, limitMs);
  }

  complete<T>(promise: Promise<T>, limitMs = waitMsMax): Promise<T> {
    return this.bern.cluster.world.complete(promise, limitMs);
  }

  after(delayMs: number, action: () => void): void {
    this.bern.cluster.world.after(delayMs, action);
  }
}

/** One of the two clusters, as its operator and its hosts see it. */
export class SimSite {
  readonly name: string;
  readonly cluster: SimCluster;
  readonly #sites: TwoSites;
  readonly #prng: Prng;
  #holds: Hold[] = [];
  /** The newest state that any brick has known, also one that has stopped since. */
  state = emptyClusterState;
  /** Called when `state` has changed. */
  onState: (() => void) | null = null;

  constructor(sites: TwoSites, name: string, options: Partial<SimClusterOptions>) {
    this.name = name;
    this.#sites = sites;
    this.#prng = sites.prng.fork();
    const site = {
      clock: sites.clock,
      clusterId: this.newId(),
      plug: (owner: EventOwner) => sites.link.plug(name, owner, this.addressOf(owner.brick)),
      onState: (state: ClusterState) => {
        if (state.version <= this.state.version) return;
        this.state = state;
        this.onState?.();
      },
    };
    // Scenarios aim at the border between two shards, and need a brick that leads neither.
    const sizes = { shardCount: 2, volumeBytes: 128 * MiB, healOptions: slowScrub };
    this.cluster = new SimCluster({ ...sizes, ...options, seed: this.#prng.uint32(), site });
  }

  /** The site port of a brick. */
  addressOf(brick: BrickNumber): string {
    return `${this.name}-${brick}.example:3290`;
  }

  newId(): string {
    return this.#prng.fill(Buffer.alloc(16)).toString("hex");
  }

  /** The bricks that run and are not frozen. */
  get awake(): BrickNode[] {
    const { nodes, world } = this.cluster;
    return [...nodes.values()].filter(({ number }) => !world.machine(number).isFrozen);
  }

  /** The awake brick with the newest cluster state. */
  get node(): BrickNode {
    const versionOf = ({ control }: BrickNode) => control.state().version;
    const [node] = this.awake.sort((a, b) => versionOf(b) - versionOf(a));
    assert.ok(node !== undefined, `no brick runs in ${this.name}`);
    return node;
  }

  /** Runs work at a brick, once one has the newest state. Gives null as `start` does. */
  async run<T>(work: (node: BrickNode) => Promise<T>): Promise<T | null> {
    const isCurrent = ({ control }: BrickNode) => control.state().version === this.state.version;
    await this.#sites.until(() => this.awake.some(isCurrent));
    return this.#sites.complete(this.start(work));
  }

  /** Starts work at a brick. Resolves to null if the brick stops, or is silent for a minute. */
  async start<T>(work: (node: BrickNode) => Promise<T>, node = this.node): Promise<T | null> {
    const working = work(node).catch((error: unknown) => {
      if (error instanceof BrickStopped) return null;
      throw error;
    });
    const result = await patiently(this, node.number, working);
    return this.cluster.nodes.get(node.number) === node ? result : null;
  }

  /** Sends one request to the API, and waits for its reply. */
  async ask<T>(request: (api: Api) => Promise<AdminReply<T>>): Promise<AdminReply<T>> {
    const prng = this.#prng;
    const reply = await this.run((node) => request(apiAt(node, { prng })));
    return reply ?? { ok: false, fault: { code: "unavailable", message: "no reply" } };
  }

  /** Sends a request that must succeed. It is repeated while the cluster is unavailable. */
  async order<T>(request: (api: Api) => Promise<AdminReply<T>>): Promise<T> {
    for (let attempt = 1; ; attempt += 1) {
      const reply = await this.ask(request);
      if (reply.ok) return reply.value;
      const { code, message } = reply.fault;
      assert.ok(code === "unavailable" && attempt < attemptsMax, `${this.name}: ${message}`);
      await this.#sites.run(retryAfterMs);
    }
  }

  call<Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) {
    return this.order((api) => api(route, ...fields));
  }

  /** Sends a request that must be refused, and returns why it was. */
  async refusal<Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>): Promise<string> {
    const reply = await this.ask((api) => api(route, ...fields));
    assert.ok(!reply.ok, `${route} accepted ${JSON.stringify(fields)}`);
    return reply.fault.message;
  }

  /** What status says about mirrors and data, as lines of "code: what". */
  async problems(): Promise<string> {
    const { problems } = (await this.call("GET /v1/status")).health;
    return problems
      .flatMap((problem) => [problem, ...problem.effects])
      .flatMap(({ code, what }) =>
        /^(?:mirror_|data_lost|data_incomplete)/.test(code) ? `${code}: ${what}` : [],
      )
      .join("\n");
  }

  /** Makes the host `sql` a holder of these volumes, and of no others. */
  async logIn(...names: string[]): Promise<void> {
    for (const hold of this.#holds) hold.end("loggedOut");
    const port = "iqn.2026-11.example:sql,i,0x00023d000001";
    this.#holds = names.map((name) => holdVolume(this.node, this.state.volumes[name]!.uuid, port));
    await this.#sites.until(() => (this.state.holders ?? []).length === names.length);
  }

  /** Returns the volume's uuid. */
  async createVolume(name: string, wanted: { sizeBytes?: number; encrypt?: boolean } = {}) {
    const { volumeBytes: sizeBytes, copies } = this.cluster.options;
    const uuid = this.newId();
    await this.order((api) =>
      api("POST /v1/volumes", { name, uuid, sizeBytes, copies, ...wanted }),
    );
    return uuid;
  }

  /** Writes as a host does, and retries until the answer is GOOD. */
  async write(name: string, offsetBytes: number, data: Buffer): Promise<void> {
    await this.#good(name, (volume) => volume.write(offsetBytes, [data]));
  }

  async unmap(name: string, offsetBytes: number, lengthBytes: number): Promise<void> {
    await this.#good(name, (volume) => volume.unmap(offsetBytes, lengthBytes));
  }

  /** Reads as a host does, which only a primary allows. */
  async read(name: string, offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    const { buffers } = await this.#good(name, (volume) => volume.read(offsetBytes, lengthBytes));
    return Buffer.concat(buffers);
  }

  /** Reads whole grains of a snapshot, which works in any role. */
  async readSnapshot(snapshot: string, name: string, grains: readonly number[]): Promise<Buffer> {
    const choice = { snapshot, volume: this.state.volumes[name]!.uuid, older: "" };
    for (let attempt = 1; ; attempt += 1) {
      const read = await this.run(({ volumes }) =>
        volumes.openSnapshot(choice)!.read(grains).catch(faultText),
      );
      if (Array.isArray(read)) return Buffer.concat(read);
      assert.ok(attempt < attemptsMax, `a snapshot of ${name} in ${this.name}: ${read}`);
      await this.#sites.run(retryAfterMs);
    }
  }

  /** Cuts the power of these bricks, or of the whole site. */
  crash(bricks = this.cluster.bricks): void {
    this.cluster.crash(...bricks);
  }

  /** Starts all bricks that do not run, and waits until the cluster is whole. */
  async restart(): Promise<void> {
    for (const brick of this.cluster.bricks) this.cluster.start(brick);
    await this.cluster.settled();
  }

  async #good<T extends { ok: true }>(
    name: string,
    command: (volume: Volume) => Promise<T | { ok: false; fault: VolumeFault }>,
  ): Promise<T> {
    for (let attempt = 1; ; attempt += 1) {
      const result = await this.run((node) => command(node.volumes.open(name)!));
      if (result?.ok === true) return result;
      assert.ok(attempt < attemptsMax, `${name} in ${this.name}: ${JSON.stringify(result)}`);
      await this.#sites.run(retryAfterMs);
    }
  }
}
