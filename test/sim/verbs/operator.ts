import assert from "node:assert/strict";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { secretHash } from "../../../control/api/accounts/secrets.ts";
import type { Requester } from "../../../control/api/admin/admin.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api, FieldsOf, ReplyOf, RouteName } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { type Job, job } from "../../../control/api/resources/cluster-resources.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { pause } from "../engine/scene.ts";
import { type EventOwner, SimClock } from "../platform/sim-clock.ts";
import { SimSiteNetwork } from "../platform/sim-site-network.ts";
import { SimCluster } from "../sim-cluster.ts";
import { apiAt, resultOf } from "../testing/sim-api.ts";

export const password = "a long password";

/**
 * Sends requests to one brick of a simulated cluster, and creates the volumes, snapshots and other
 * resources that requests refer to. Its methods do not advance simulated time: the caller does.
 */
export class Operator {
  /** The brick that a test may kill or freeze. */
  readonly absent: BrickNumber;
  /** Clusters of one brick each, on the same clock, that are not paired with this one yet. */
  readonly otherSites: SimCluster[] = [];
  readonly #cluster: SimCluster;
  readonly #node: BrickNode;
  readonly #gateway: BrickNumber;
  readonly #prng = new Prng(1);
  #session: { user: string; hash: string } | null = null;
  #count = 0;
  #mirrorSite: Promise<{ name: string; api: Api }> | null = null;

  /** `gateway`: the brick that serves all volumes. */
  constructor(cluster: SimCluster, bricks: Record<"asked" | "gateway" | "absent", BrickNumber>) {
    this.#cluster = cluster;
    this.#node = cluster.node(bricks.asked);
    this.#gateway = bricks.gateway;
    this.absent = bricks.absent;
  }

  /** The API of the operator's brick, or of another brick. */
  api(node = this.#node): Api {
    const set = (secret: string) => {
      this.#session = { user: "eve", hash: secretHash(secret) };
    };
    const requester: Requester = {
      caller: { role: "admin", by: "ada", account: null, session: this.#session },
      from: "10.0.0.9",
      cookie: { set, clear: () => {} },
    };
    return apiAt(node, { prng: this.#prng, requester, hasPortals: true });
  }

  /** Sends fields of any type. If the route starts a job, this waits for the job's result. */
  ask(route: RouteName, fields: object, node = this.#node): Promise<AdminReply<unknown>> {
    const reply: Promise<AdminReply<unknown>> = this.api(node)(route, fields as never);
    const startsJob = route.startsWith("POST") && routes[route].reply === job;
    return startsJob ? resultOf(node, reply as Promise<AdminReply<Job>>) : reply;
  }

  /** Sends a request that must succeed. */
  async order<Name extends RouteName>(
    route: Name,
    ...fields: FieldsOf<Name>
  ): Promise<ReplyOf<Name>> {
    const reply = await this.api()(route, ...fields);
    assert.ok(reply.ok, `${route}: ${JSON.stringify(reply)}`);
    return reply.value;
  }

  wallMs(): number {
    return Math.floor(this.#node.platform.clock.wallMs());
  }

  name(): string {
    this.#count += 1;
    return `thing${this.#count}-${this.id().slice(0, 6)}`;
  }

  hostName(): string {
    return `iqn.2026-11.example:${this.name()}`;
  }

  id(): string {
    return this.#prng.fill(Buffer.alloc(16)).toString("hex");
  }

  /** Creates a volume and writes to it as a host. Returns its name. */
  async volume(encrypt = false): Promise<string> {
    const name = this.name();
    await this.order("POST /v1/volumes", { name, sizeBytes: 32 * MiB, copies: 2, encrypt });
    await this.#until(() => this.#cluster.volumeAt(this.#gateway, name) !== undefined);
    const data = [Buffer.alloc(grainBytes, name)];
    assert.ok((await this.#cluster.volumeAt(this.#gateway, name)!.write(0, data)).ok);
    return name;
  }

  async deletedVolume(): Promise<string> {
    const name = await this.volume();
    await this.order("POST /v1/volumes/{name}/delete", { name });
    return name;
  }

  async snapshot(): Promise<{ name: string; volume: string }> {
    const [name, volume] = [this.name(), await this.volume()];
    await this.order("POST /v1/snapshots", { id: this.id(), name, volumes: [volume] });
    return { name, volume };
  }

  async project(): Promise<string> {
    const name = this.name();
    await this.order("POST /v1/projects", { name });
    return name;
  }

  async host(): Promise<string> {
    const name = this.hostName();
    await this.order("POST /v1/hosts", { name, chap: {} });
    return name;
  }

  /** Creates a volume and a host that may use it, and returns their names. */
  async access(): Promise<{ name: string; to: string }> {
    const access = { name: await this.volume(), to: await this.host() };
    await this.order("POST /v1/volumes/{name}/allow", access);
    return access;
  }

  newRepository(): { name: string; address: string } {
    const name = this.name();
    return { name, address: `/srv/${name}` };
  }

  /** Creates a repository. If `brick` is given, only that brick can reach it. */
  async repository(brick?: BrickNumber): Promise<string> {
    const repository = { ...this.newRepository(), brick };
    await this.order("POST /v1/repositories", repository);
    return repository.name;
  }

  async backup(): Promise<{ repository: string; backup: string }> {
    const [volume, repository] = [await this.volume(), await this.repository()];
    await this.order("POST /v1/backups", { volumes: [volume], repository });
    const { uuid } = this.#node.control.state().volumes[volume]!;
    const made = () => this.#node.control.state().backedUp.find((backup) => backup.uuid === uuid);
    await this.#until(() => made() !== undefined);
    return { repository, backup: made()!.digest };
  }

  /** Makes a token at one of the other sites. */
  async siteToken(): Promise<string> {
    const other = this.otherSites.pop()!.nodes.get(1)!;
    const reply = await this.api(other)("POST /v1/site-tokens", {});
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value.token;
  }

  /** Pairs with one of the other sites, and returns its name. */
  async site(): Promise<string> {
    const name = this.name();
    await this.order("POST /v1/sites", { name, token: await this.siteToken() });
    return name;
  }

  /** The volume stays empty, because the other site has one brick, and no space for two copies. */
  async newMirror(): Promise<{ name: string; to: string; volumes: string[] }> {
    const name = this.name();
    await this.order("POST /v1/volumes", { name, sizeBytes: MiB, copies: 2 });
    return { name, to: (await this.#pairedForMirrors()).name, volumes: [name] };
  }

  /** Creates a mirror of a new volume, and returns its name. */
  async mirror(): Promise<string> {
    const mirror = await this.newMirror();
    await this.order("POST /v1/mirrors", mirror);
    return mirror.name;
  }

  /** Makes the other site mirror a volume to this one, and waits for the first copy. */
  async secondaryMirror(): Promise<string> {
    const [name, { api }] = [this.name(), await this.#pairedForMirrors()];
    await api("POST /v1/volumes", { name, sizeBytes: MiB, copies: 1 });
    const made = await api("POST /v1/mirrors", { name, to: "here", volumes: [name] });
    assert.ok(made.ok, JSON.stringify(made));
    await this.#until(() => Boolean(this.#node.control.state().mirrors[made.value.id]?.syncedMs));
    return name;
  }

  /** All mirrors share one other site. */
  #pairedForMirrors(): Promise<{ name: string; api: Api }> {
    this.#mirrorSite ??= (async () => {
      const [name, api] = [this.name(), this.api(this.otherSites.pop()!.nodes.get(1)!)];
      const reply = await api("POST /v1/site-tokens", { name: "here" });
      assert.ok(reply.ok, JSON.stringify(reply));
      await this.order("POST /v1/sites", { name, token: reply.value.token });
      return { name, api };
    })();
    return this.#mirrorSite;
  }

  async loginCode(): Promise<string> {
    const { links } = await this.order("POST /v1/login-links");
    return links[0]!.split("#")[1]!;
  }

  /** Makes a join token, and returns its id. */
  async credential(): Promise<string> {
    return (await this.order("POST /v1/join-tokens")).token.split("-")[1]!;
  }

  async apiToken(): Promise<string> {
    const name = this.name();
    await this.order("POST /v1/api-tokens", { name });
    return name;
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await pauseFor(this.#node.platform.clock, 50);
  }
}

export const roles = ["the leader", "the gateway's brick", "another brick"] as const;

/**
 * Starts a three-brick cluster. The brick with `role` is the one that a test may kill
 * (`operator.absent`). `store.pauseMs` is how long each step of a backup, restore or verify takes.
 * The examples of every-verb.ts need `otherSites`. With few `shards`, many volumes cost less.
 */
export async function beginOperating(
  seed: number,
  role: (typeof roles)[number],
  otherSites = 0,
  shards: { shardCount?: number } = {},
) {
  const repositories = new MemoryRepositories();
  const store = { repositories, pauseMs: 0 };
  const step = async (): Promise<void> => {
    if (store.pauseMs > 0) await pause({ cluster }, store.pauseMs);
  };
  const backupWorker = () => new MemoryWorker(repositories, step);
  const sizes = { volumeBytes: 64 * MiB, ...shards };
  const link = new SimSiteNetwork(new SimClock(), new Prng(seed));
  const siteOf = (number: number) => ({
    clock: link.clock,
    clusterId: String(number).padStart(6, "0").padEnd(32, "c"),
    plug: (owner: EventOwner) =>
      link.plug(`${number}`, owner, `10.${number}.0.${owner.brick}:3290`),
  });
  const site = otherSites > 0 && { site: siteOf(0) };
  const cluster: SimCluster = await SimCluster.start({ seed, ...sizes, backupWorker, ...site });
  const others = Array.from({ length: otherSites }, (_, at) => {
    const alone = { ...sizes, bricks: 1, shardCount: 1, copies: 1 };
    return new SimCluster({ seed: seed + at + 1, ...alone, site: siteOf(at + 1) });
  });
  for (const other of others) {
    await other.createBricks();
    await other.world.runUntil(() => other.anyNode()!.sites.addressOf(1) !== null);
  }
  const leader = cluster.anyNode()!.control.leader();
  const [gateway, other] = cluster.bricks.filter((brick) => brick !== leader) as [number, number];
  const absent = [leader, gateway, other][roles.indexOf(role)]!;
  const asked = absent === other ? leader : other;
  const operator = new Operator(cluster, { asked, gateway, absent });
  operator.otherSites.push(...others);
  const { world } = cluster;
  /** Runs the simulation until a request has succeeded. */
  const order = <Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) =>
    world.complete(operator.order(route, ...fields));
  /** Runs the simulation until a request has been refused, and returns "CODE: MESSAGE". */
  const refusal = async (route: RouteName, fields: object) => {
    const reply = await world.complete(operator.ask(route, fields));
    assert.ok(!reply.ok, `${route} accepted ${JSON.stringify(fields)}`);
    return `${reply.fault.code}: ${reply.fault.message}`;
  };
  return { cluster, world, operator, store, order, refusal, asked, gateway };
}
