import assert from "node:assert/strict";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { pauseFor } from "../../../brick/host/pause.ts";
import { Prng } from "../../../brick/host/prng.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { secretHash } from "../../../control/api/accounts/secrets.ts";
import { Attempts } from "../../../control/api/admin/attempts.ts";
import { NodeWatch } from "../../../control/api/admin/cluster-watch.ts";
import type { RouteContext } from "../../../control/api/admin/route.ts";
import type { NewRepository } from "../../../control/api/backup-api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { carryOut } from "../../../control/api/http/dispatch.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { callBackend } from "../../../control/api/member-calls.ts";
import { serveActivity } from "../../../control/node/activity.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { TrafficMeter } from "../../../control/node/traffic.ts";
import { accountsOf } from "../../../tools/endisk/server/http-front.ts";
import { SimCluster } from "../sim-cluster.ts";

export const password = "a long password";

export type Reply =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly fault: { readonly code: string; readonly message: string } };

export const routeName = ({ method, path }: (typeof routes)[number]) => `${method} ${path}`;

/**
 * Sends requests to one brick of a simulated cluster, as the command line and the HTTP API do, and
 * makes the things that requests are about. Its methods only wait: the caller runs the world.
 */
export class Operator {
  /** The brick that is taken away. */
  readonly absent: BrickNumber;
  readonly #cluster: SimCluster;
  readonly #node: BrickNode;
  readonly #gateway: BrickNumber;
  readonly #watch: NodeWatch;
  readonly #prng = new Prng(1);
  #session: { user: string; hash: string } | null = null;
  #count = 0;

  /** `gateway`: the brick that serves all volumes. */
  constructor(cluster: SimCluster, bricks: Record<"asked" | "gateway" | "absent", BrickNumber>) {
    this.#cluster = cluster;
    this.#node = cluster.nodes.get(bricks.asked)!;
    this.#gateway = bricks.gateway;
    this.absent = bricks.absent;
    this.#watch = new NodeWatch(this.#node);
  }

  /** `verb`: the name of a call of the command line, or the method and path of a route. */
  async ask(verb: string, fields: object): Promise<Reply> {
    const random = (bytes: number) => this.#prng.fill(Buffer.alloc(bytes));
    const api = new Api(this.#node, random, "ada");
    const route = routes.find((one) => routeName(one) === verb);
    if (route === undefined) return callBackend(api, verb, fields, random);
    const context: RouteContext = {
      api,
      random,
      caller: { role: "admin", by: "ada", session: this.#session },
      from: "10.0.0.9",
      cookie: {
        set: (secret) => {
          this.#session = { user: "eve", hash: secretHash(secret) };
        },
        clear: () => {},
      },
      accounts: accountsOf(this.#node),
      attempts: new Attempts(),
      watch: this.#watch,
      wallMs: () => this.wallMs(),
      log: () => {},
      brick: this.#node.number,
      build: "",
      clusterSecret: Buffer.alloc(32, 7),
    };
    const query = new URLSearchParams(route.method === "GET" ? { ...fields } : {});
    const request = { ...route, query, body: Buffer.from(JSON.stringify(fields)) };
    const { status, body } = await carryOut({ route, inPath: {} }, request, context);
    if (status === 200) return { ok: true, value: body };
    return { ok: false, fault: (body as { error: { code: string; message: string } }).error };
  }

  /** The same for a request that must succeed. */
  async order<Value>(verb: string, fields: object): Promise<Value> {
    const reply = await this.ask(verb, fields);
    assert.ok(reply.ok, `${verb}: ${JSON.stringify(reply)}`);
    return reply.value as Value;
  }

  wallMs(): number {
    return Math.floor(this.#node.host.clock.wallMs());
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

  /** A volume that a host has written to. */
  async volume(encrypt = false): Promise<string> {
    const name = this.name();
    await this.order("VolumeCreate", { name, sizeBytes: 32 * MiB, copies: 2, encrypt });
    await this.#until(() => this.#cluster.volumeAt(this.#gateway, name) !== undefined);
    const data = [Buffer.alloc(grainBytes, name)];
    assert.ok((await this.#cluster.volumeAt(this.#gateway, name)!.write(0, data)).ok);
    return name;
  }

  async deletedVolume(): Promise<string> {
    const name = await this.volume();
    await this.order("VolumeDelete", { name, force: false, now: false });
    return name;
  }

  async snapshot(): Promise<{ name: string; volume: string }> {
    const [name, volume] = [this.name(), await this.volume()];
    await this.order("SnapshotCreate", { id: this.id(), name, volumes: [volume] });
    return { name, volume };
  }

  async host(): Promise<string> {
    const name = this.hostName();
    await this.order("InitiatorSet", { name, chap: null, replace: false });
    return name;
  }

  /** A volume, and a host that may use it. */
  async access(): Promise<{ name: string; initiator: string }> {
    const access = { name: await this.volume(), initiator: await this.host() };
    await this.order("VolumeAllow", { ...access, lun: -1 });
    return access;
  }

  newRepository(): NewRepository {
    const name = this.name();
    const s3 = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" };
    const usual = { encrypt: true, identity: "", rateBytes: 0, brick: 0 };
    return { name, address: `/srv/${name}`, ...s3, ...usual };
  }

  /** `brick`: the only one that reaches it; 0: all do. */
  async repository(brick = 0): Promise<string> {
    const repository = { ...this.newRepository(), brick };
    await this.order("RepositoryCreate", repository);
    return repository.name;
  }

  async backup(): Promise<{ repository: string; digest: string }> {
    const [volume, repository] = [await this.volume(), await this.repository()];
    await this.order("BackupCreate", { volumes: [volume], repository });
    const { uuid } = this.#node.control.state().volumes[volume]!;
    const made = () => this.#node.control.state().backedUp.find((one) => one.uuid === uuid);
    await this.#until(() => made() !== undefined);
    return { repository, digest: made()!.digest };
  }

  async loginCode(): Promise<string> {
    const { links } = await this.order<{ links: string[] }>("POST /v1/login-links", {});
    return links[0]!.split("#")[1]!;
  }

  async apiToken(): Promise<string> {
    const name = this.name();
    await this.order("POST /v1/api-tokens", { name });
    return name;
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await pauseFor(this.#node.host.clock, 50);
  }
}

export const roles = ["the leader", "the gateway's brick", "another brick"] as const;

/** Three voters with different roles. `role`: that of the brick which a test may take away. */
export async function beginOperating(
  seed: number,
  role: (typeof roles)[number],
): Promise<{ cluster: SimCluster; operator: Operator }> {
  const repositories = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(repositories, () => Promise.resolve());
  const sizes = { bricks: 3, shardCount: 4, volumeBytes: 64 * MiB, copies: 2 };
  const cluster = new SimCluster({ seed, ...sizes, backupWorker });
  await cluster.create();
  for (const { calls } of cluster.nodes.values()) {
    serveActivity(calls, { meter: new TrafficMeter(), hosts: () => [] });
  }
  const voters = () => Object.values(cluster.anyNode()!.control.state().bricks);
  await cluster.world.runUntil(() => voters().every(({ voter }) => voter));
  const leader = cluster.anyNode()!.control.leader();
  const [gateway, other] = cluster.bricks.filter((brick) => brick !== leader) as [number, number];
  const absent = [leader, gateway, other][roles.indexOf(role)]!;
  const asked = absent === other ? leader : other;
  return { cluster, operator: new Operator(cluster, { asked, gateway, absent }) };
}
