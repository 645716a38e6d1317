import assert from "node:assert/strict";
import { type BackupStore, StoreError } from "../../../brick/backup/store/backup-store.ts";
import { keyFor } from "../../../brick/backup/store/repository-key.ts";
import { ServerLink } from "../../../brick/backup/store/server-link.ts";
import { ServersStore } from "../../../brick/backup/store/servers-store.ts";
import { HostileStore } from "../../../brick/backup/store/testing/hostile-store.ts";
import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../../brick/backup/worker/local-worker.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { SimMachineClock } from "../platform/sim-clock.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { apiAt, resultOf } from "../testing/sim-api.ts";

/** A cluster with the real backup code, and stores in memory that can lie. */

export const second = 1000;
export const grainCount = 12;
export const secret = "a line that only the host may read\n";

/** A cluster with its stores, and what it has backed up to them. */
export interface Site {
  readonly cluster: SimCluster;
  /** The stores of the folders /srv/0 to /srv/3, which are also the four backup servers. */
  readonly stores: HostileStore[];
  /** What each grain held, by the digest of each backup that was made. */
  readonly contents: Map<string, Buffer[]>;
  worker(): LocalWorker;
}

export async function begin(
  addresses: readonly string[],
  seed = seedDefault,
  encrypt = true,
  size: SimClusterOptions = {},
): Promise<Site> {
  const prng = new Prng(seed);
  const worker = (): LocalWorker => workerFor(stores, clock, prng);
  const cluster = new SimCluster({
    seed,
    volumeBytes: 32 * MiB,
    encrypt,
    backupWorker: worker,
    ...size,
  });
  const owner = { brick: 0, alive: true, frozenUntilMs: 0, failed: assert.ifError };
  const clock = new SimMachineClock(cluster.world.clock, 0).of(owner);
  const stores = [0, 1, 2, 3].map(() => new HostileStore(clock, prng.fork()));
  await cluster.create();
  for (const [at, address] of addresses.entries()) {
    await cluster.api("POST /v1/repositories", { name: `r${at}`, address, encrypt });
  }
  return { cluster, stores, contents: new Map(), worker };
}

function workerFor(stores: HostileStore[], clock: Clock, prng: Prng): LocalWorker {
  const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
  const opened = new Map<string, BackupStore>();
  const caches = new Map<string, ReturnType<typeof memoryKv>>();
  const servers = (identity: string) => {
    const links = stores.map(
      (store, at) => new ServerLink(`${at}`, { name: `lab${at}`, sizeBytes: MiB }, store, clock),
    );
    const [code, key] = [{ dataCount: 2, parityCount: 2 }, keyFor(identity, "fragments")];
    return new ServersStore({ name: "labs", links, code, key, clock, random });
  };
  return new LocalWorker({
    clock,
    random,
    guide: new Map(),
    openCache: async (name) => caches.get(name) ?? caches.set(name, memoryKv()).get(name)!,
    openStore: ({ address, identity }) => {
      if (!address.startsWith("servers:")) return stores[Number(address.at(-1))]!;
      return opened.get(identity) ?? opened.set(identity, servers(identity)).get(identity)!;
    },
  });
}

export function upkeep({ cluster }: Site, verb: "prune" | "verify", now = false) {
  const node = cluster.anyNode()!;
  const job = apiAt(node)(`POST /v1/repositories/{name}/${verb}`, {
    name: "r0",
    ...(now && { now }),
  });
  return cluster.world.complete(resultOf(node, job), 600 * second);
}

/** Overwrites the first grain, and half of the others, with readable text and random bytes. */
export async function write({ cluster: { disk, world } }: Site): Promise<void> {
  for (let grain = 0; grain < grainCount; grain += 1) {
    if (grain > 0 && disk.grains.has(grain) && world.prng.chance(0.5)) continue;
    const bytes = world.prng.fill(Buffer.alloc(grainBytes));
    bytes.write(secret);
    await disk.write(grain * grainBytes, bytes);
  }
}

/** Returns false if the backup has not completed within the time, and is still running. */
export async function backUp(
  { cluster, contents, worker }: Site,
  repository = "r0",
  withinMs = 5 * second,
) {
  const grains = Array.from({ length: grainCount }, (_, at) => cluster.disk.grains.get(at)!);
  // A cancelled run may still publish its backup, so note the digest beforehand.
  const digest = await worker().digest({
    sizeBytes: 32 * MiB,
    look: async (first, count) =>
      Uint8Array.from({ length: count }, (_, at) => (grains[first + at] ? 2 : 0)),
    stretchAt: async () => null,
    read: async (numbers) => numbers.map((grain) => grains[grain]!),
  });
  contents.set(digest, grains);
  const earlier = cluster.state.backupRuns;
  await cluster.api("POST /v1/backups", { volumes: [volumeName], repository });
  const isDone = () => Object.keys(cluster.state.backupRuns).every((id) => id in earlier);
  const { clock } = cluster.world;
  await clock.run({ until: isDone, untilMs: clock.nowMs + withinMs });
  return isDone();
}

/** Reads every listed backup with a new worker, and counts those that could be read. */
export async function restoreAll({
  cluster,
  ...site
}: Site): Promise<{ restored: number; failed: number }> {
  const node = cluster.anyNode()!;
  const access = node.backups.keys.accessTo(node.control.state().repositories.r0!)!;
  const worker = site.worker();
  const counts = { restored: 0, failed: 0 };
  const refused = (error: unknown) => {
    assert.ok(error instanceof StoreError, error as Error);
    counts.failed += 1;
  };
  const restore = async () => {
    for (const { backup, digest } of (await worker.list(access).catch(refused)) ?? []) {
      const read = worker.open(access, backup).then((opened) => opened.read(0, grainCount));
      const grains = await read.catch(refused);
      if (grains === undefined) continue;
      if (!grains.every((grain) => grain !== "damaged")) {
        counts.failed += 1;
        continue;
      }
      const expected = site.contents.get(digest);
      assert.ok(expected !== undefined || digest === "", `backup ${backup} was never made`);
      const known = expected === undefined ? [...site.contents.values()] : [expected];
      const isRight = known.some((all) => all.every((bytes, at) => grains[at]?.equals(bytes)));
      assert.ok(isRight, `backup ${backup} restores wrong bytes`);
      counts.restored += 1;
    }
  };
  await cluster.world.complete(restore(), 600 * second);
  return counts;
}

/** Deletes the newest backup, if the store lets it. Those that were restored are locked. */
export async function deleteNewest({ cluster }: Site): Promise<boolean> {
  const repository = "r0";
  const listed = await cluster.ask("GET /v1/backups", { repository });
  const backup = listed.ok ? listed.value.items[0]?.id : undefined;
  if (backup === undefined) return false;
  return (await cluster.ask("POST /v1/backups/{backup}/delete", { repository, backup })).ok;
}

export async function problemsOf({ cluster }: Site): Promise<string> {
  const { problems } = (await cluster.api("GET /v1/status")).health;
  return problems.map(({ code, what, advice }) => `${code}: ${what}; ${advice}`).join("\n");
}
