import assert from "node:assert/strict";
import { test } from "node:test";
import { type BackupStore, StoreError } from "../../../brick/backup/store/backup-store.ts";
import { keyFor } from "../../../brick/backup/store/repository-key.ts";
import { ServerLink } from "../../../brick/backup/store/server-link.ts";
import { ServersStore } from "../../../brick/backup/store/servers-store.ts";
import { HostileStore, lieKinds } from "../../../brick/backup/store/testing/hostile-store.ts";
import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../../brick/backup/worker/local-worker.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt, resultOf } from "../testing/sim-api.ts";

/** Whole clusters, with the real backup code, whose stores are hostile, full or hanging. */

const second = 1000;
const grainCount = 12;
const secret = "a line that only the host may read\n";
/** Files of somebody else, under names that look like END's. */
const foreignNames = ["removals/invoice.pdf", "unfinished/novel.txt", `blocks/${"a".repeat(24)}`];

class StoreScene {
  readonly cluster: SimCluster;
  /** The stores of the folders /srv/0 to /srv/3, which are also the four backup servers. */
  readonly stores: HostileStore[];
  /** What each grain held, by the digest of each backup that was made. */
  readonly contents = new Map<string, Buffer[]>();
  readonly #prng: Prng;
  readonly #clock: Clock;
  readonly #grains: Buffer[] = [];

  private constructor(seed: number, encrypt: boolean) {
    this.#prng = new Prng(seed);
    const sizes = { seed, bricks: 3, shardCount: 2, volumeBytes: 32 * MiB, copies: 2, encrypt };
    this.cluster = new SimCluster({ ...sizes, backupWorker: () => this.worker() });
    const { world } = this.cluster;
    const after = (delayMs: number, action: () => void) => {
      let isCancelled = false;
      world.after(delayMs, () => isCancelled || action());
      return { cancel: () => void (isCancelled = true) };
    };
    const nowMs = () => world.clock.nowMs;
    const wallMs = () => Date.UTC(2027, 0) + nowMs();
    this.#clock = { nowMs, wallMs, after, soon: (action) => void after(0, action) };
    this.stores = [0, 1, 2, 3].map(() => new HostileStore(this.#clock, this.#prng.fork()));
  }

  static async begin(seed: number, addresses: readonly string[], encrypt = true) {
    const scene = new StoreScene(seed, encrypt);
    await scene.cluster.create();
    for (const [at, address] of addresses.entries()) {
      await scene.must((api) => api("POST /v1/repositories", { name: `r${at}`, address, encrypt }));
    }
    return scene;
  }

  worker(): LocalWorker {
    const random = (bytes: number) => this.#prng.fill(Buffer.alloc(bytes));
    const opened = new Map<string, BackupStore>();
    const caches = new Map<string, ReturnType<typeof memoryKv>>();
    const servers = (identity: string) => {
      const clock = this.#clock;
      const links = this.stores.map(
        (store, at) => new ServerLink(`${at}`, { name: `lab${at}`, sizeBytes: MiB }, store, clock),
      );
      const [code, key] = [{ dataCount: 2, parityCount: 2 }, keyFor(identity, "fragments")];
      return new ServersStore({ name: "labs", links, code, key, clock, random });
    };
    return new LocalWorker({
      clock: this.#clock,
      random,
      guide: new Map(),
      openCache: async (name) => caches.get(name) ?? caches.set(name, memoryKv()).get(name)!,
      openStore: ({ address, identity }) => {
        if (address.startsWith("/")) return this.stores[Number(address.at(-1))]!;
        return opened.get(identity) ?? opened.set(identity, servers(identity)).get(identity)!;
      },
    });
  }

  ask<Value>(ask: (api: Api) => Promise<AdminReply<Value>>): Promise<AdminReply<Value>> {
    const api = apiAt(this.cluster.anyNode()!, { prng: this.#prng });
    return this.cluster.world.complete(ask(api), 600 * second);
  }

  async must<Value>(ask: (api: Api) => Promise<AdminReply<Value>>): Promise<Value> {
    const reply = await this.ask(ask);
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  }

  upkeep(verb: "prune" | "verify", now = false) {
    const node = this.cluster.anyNode()!;
    return this.ask((api) =>
      resultOf(
        node,
        verb === "prune"
          ? api("POST /v1/repositories/{name}/prune", { name: "r0", now })
          : api("POST /v1/repositories/{name}/verify", { name: "r0" }),
      ),
    );
  }

  /** Overwrites grains with readable text and random bytes. */
  async write(): Promise<void> {
    for (let grain = 0; grain < grainCount; grain += 1) {
      if (this.#grains[grain] !== undefined && this.#prng.chance(0.5)) continue;
      const bytes = this.#prng.fill(Buffer.alloc(grainBytes));
      bytes.write(secret);
      const written = this.cluster.volumeAt(1)!.write(grain * grainBytes, [bytes]);
      assert.ok((await this.cluster.world.complete(written)).ok);
      this.#grains[grain] = bytes;
    }
  }

  startBackup(repository = "r0") {
    return this.must((api) => api("POST /v1/backups", { volumes: [volumeName], repository }));
  }

  /** Returns false if the backup has not completed within the time, and is still running. */
  async backUp(repository = "r0", withinMs = 5 * second): Promise<boolean> {
    const { cluster } = this;
    const state = () => cluster.anyNode()!.control.state();
    const earlier = new Set(Object.keys(state().backupRuns));
    // A cancelled run may still publish its backup, so note the digest beforehand.
    this.contents.set(await this.#digest(), [...this.#grains]);
    await this.startBackup(repository);
    const isDone = () => Object.keys(state().backupRuns).every((id) => earlier.has(id));
    const endMs = cluster.world.clock.nowMs + withinMs;
    await cluster.world.runUntil(
      () => isDone() || cluster.world.clock.nowMs >= endMs,
      2 * withinMs,
    );
    return isDone();
  }

  #digest(): Promise<string> {
    const grains = this.#grains;
    return this.worker().digest({
      sizeBytes: 32 * MiB,
      look: async (first, count) =>
        Uint8Array.from({ length: count }, (_, at) => (grains[first + at] ? 2 : 0)),
      read: async (numbers) => numbers.map((grain) => grains[grain]!),
    });
  }

  /** Reads every listed backup with a new worker, and counts those that could be read. */
  async restoreAll(): Promise<{ restored: number; failed: number }> {
    const node = this.cluster.anyNode()!;
    const access = node.backups.keys.accessTo(node.control.state().repositories.r0!)!;
    const worker = this.worker();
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
        const expected = this.contents.get(digest);
        assert.ok(expected !== undefined || digest === "", `backup ${backup} was never made`);
        const known = expected === undefined ? [...this.contents.values()] : [expected];
        const isRight = known.some((all) => all.every((bytes, at) => grains[at]?.equals(bytes)));
        assert.ok(isRight, `backup ${backup} restores wrong bytes`);
        counts.restored += 1;
      }
    };
    await this.cluster.world.complete(restore(), 600 * second);
    return counts;
  }

  /** Deletes the newest backup, if the store lets it. Those that were restored are locked. */
  async deleteNewest(): Promise<boolean> {
    const repository = "r0";
    const listed = await this.ask((api) => api("GET /v1/backups", { repository }));
    const backup = listed.ok ? listed.value.items[0]?.id : undefined;
    if (backup === undefined) return false;
    return (
      await this.ask((api) => api("POST /v1/backups/{backup}/delete", { repository, backup }))
    ).ok;
  }

  async problems(): Promise<string> {
    const { problems } = (await this.must((api) => api("GET /v1/status"))).health;
    return problems.map(({ code, what, advice }) => `${code}: ${what}; ${advice}`).join("\n");
  }

  async plantForeignFiles(store: HostileStore): Promise<void> {
    for (const name of foreignNames) await store.put(name, [Buffer.from("not END's")]);
    for (const name of foreignNames) store.objects.get(name)!.storedMs = 0;
  }

  assertUntouchedAndUnread(store: HostileStore, isEncrypted: boolean): void {
    assert.deepEqual(
      foreignNames.filter((name) => store.removed.has(name)),
      [],
    );
    // Packs are compressed, which keeps the first line of a block readable.
    for (const text of [secret, `"${volumeName}"`, ...[...this.contents.keys()].slice(0, 1)]) {
      const isSeen = store.received.some(
        ({ name, bytes }) => name.includes(text) || bytes.includes(text),
      );
      assert.equal(isSeen, !isEncrypted, text);
    }
    assert.deepEqual([...store.told].sort(), lieKinds);
  }
}

const seeds = Number(process.env.HOSTILE_SEEDS ?? 2);

for (let seed = 1; seed <= seeds; seed += 1) {
  const isEncrypted = seed % 2 === 1;
  test(`seed ${seed}: a hostile store gets no secret, restores nothing wrong, and is named`, async () => {
    const scene = await StoreScene.begin(seed, ["/srv/0"], isEncrypted);
    const store = scene.stores[0]!;
    await scene.plantForeignFiles(store);
    for (let count = 0; count < 2; count += 1) {
      await scene.write();
      assert.ok(await scene.backUp());
    }
    // Random damage rarely passes zstd's own checksum, but a sound pack in the wrong place does.
    const packs = [...store.objects].filter(([name]) => /^blocks\/.*\./.test(name));
    const [[, older], [name, newer]] = [packs[0]!, packs[1]!];
    store.objects.set(name, older);
    assert.deepEqual(await scene.restoreAll(), { restored: 1, failed: 1 });
    store.objects.set(name, newer);
    assert.ok((await scene.upkeep("verify")).ok);
    assert.doesNotMatch(await scene.problems(), /repository_altered/);
    const counts = { restored: 0, failed: 0 };
    let problems = "";
    for (const [round, lieChance] of [0.02, 0.05, 0.05, 0.1, 0.1, 0.3].entries()) {
      store.lieChance = lieChance;
      await scene.write();
      await scene.backUp();
      problems += await scene.problems();
      await scene.must((api) => api("POST /v1/backups/cancel", { repository: "r0" }));
      if (round % 2 === 1) await scene.deleteNewest();
      await scene.upkeep("prune", round % 2 === 1);
      await scene.upkeep("verify");
      problems += await scene.problems();
      const { restored, failed } = await scene.restoreAll();
      counts.restored += restored;
      counts.failed += failed;
    }
    assert.ok(counts.restored > 0 && counts.failed > 0, JSON.stringify(counts));
    assert.match(problems, /repository_altered: repository r0: /);
    scene.assertUntouchedAndUnread(store, isEncrypted);
  });

  test(`seed ${seed}: one hostile backup server of four stops nothing, and is named`, async () => {
    const scene = await StoreScene.begin(seed, ["servers:labs"]);
    const liar = seed % 4;
    const store = scene.stores[liar]!;
    await scene.plantForeignFiles(store);
    for (const [round, lieChance] of [0.1, 0.5, 1].entries()) {
      store.lieChance = lieChance;
      for (let count = 0; count < (round === 1 ? 2 : 1); count += 1) {
        await scene.write();
        assert.ok(await scene.backUp(), await scene.problems());
      }
      if (round === 1) assert.ok(await scene.deleteNewest());
      // Only an immediate prune frees anything within the seconds that this test lasts.
      assert.ok((await scene.upkeep("prune", round === 1)).ok);
      const verified = await scene.upkeep("verify");
      assert.ok(verified.ok && verified.value.damagedCount === 0, JSON.stringify(verified));
      assert.deepEqual(await scene.restoreAll(), { restored: round + 1, failed: 0 });
    }
    // The random lies seldom change only the payload of a fragment that is needed.
    store.lieChance = 0;
    for (const { bytes } of store.objects.values()) bytes[bytes.length - 1]! ^= 1;
    assert.deepEqual(await scene.restoreAll(), { restored: 3, failed: 0 });
    assert.ok([...store.removed].some((name) => name.startsWith("pages/")));
    assert.match(await scene.problems(), new RegExp(`r0: backup server lab${liar}: `));
    scene.assertUntouchedAndUnread(store, true);
  });
}

test("stores that hang are reported within a minute, and delay no other repository", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0", "/srv/1", "/srv/2"]);
  const { world } = scene.cluster;
  await scene.write();
  const thawed = Promise.withResolvers<void>();
  for (const store of scene.stores.slice(0, 2)) {
    const get = store.get.bind(store);
    store.get = (...asked) => thawed.promise.then(() => get(...asked));
  }
  for (const repository of ["r0", "r1"]) await scene.startBackup(repository);
  await world.runFor(55 * second);
  assert.match(await scene.problems(), /repository r0: .srv.0 does not answer/);
  assert.ok(await scene.backUp("r2"));
  thawed.resolve();
  await world.runFor(15 * second);
  assert.doesNotMatch(await scene.problems(), /repository_hanging/);
});

test("a slow store that still answers small reads is not reported as hanging", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  await scene.write();
  scene.stores[0]!.put = () => new Promise(() => {});
  assert.equal(await scene.backUp("r0", 70 * second), false);
  assert.doesNotMatch(await scene.problems(), /repository_hanging/);
});

test("a full repository is emptied by cancelling, deleting and pruning at once", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  const store = scene.stores[0]!;
  for (let count = 0; count < 2; count += 1) {
    await scene.write();
    assert.ok(await scene.backUp());
  }
  // Like a bucket over its quota, it refuses every write, however small.
  const put = store.put.bind(store);
  const quotaBytes = store.usedBytes();
  store.put = (...asked) =>
    store.usedBytes() < quotaBytes - grainBytes
      ? put(...asked)
      : Promise.reject(new StoreError("full", "it is full"));
  await scene.write();
  assert.equal(await scene.backUp(), false);
  assert.match(await scene.problems(), /backup cancel --to r0.*prune r0 --now/);
  assert.match(JSON.stringify(await scene.upkeep("prune", true)), /would lose its data/);
  await scene.must((api) => api("POST /v1/backups/cancel", { repository: "r0" }));
  for (const { id } of (await scene.must((api) => api("GET /v1/backups", { repository: "r0" })))
    .items) {
    await scene.must((api) =>
      api("POST /v1/backups/{backup}/delete", { repository: "r0", backup: id }),
    );
  }
  assert.deepEqual((await scene.must((api) => api("GET /v1/backup-status"))).items, []);
  const pruned = await scene.upkeep("prune", true);
  assert.ok(
    pruned.ok && pruned.value.freedBytes! > grainCount * grainBytes,
    JSON.stringify(pruned),
  );
  assert.ok(await scene.backUp());
  assert.deepEqual(await scene.restoreAll(), { restored: 1, failed: 0 });
});

test("a backup that its store has dropped is reported, and is no longer the last good one", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  const { objects } = scene.stores[0]!;
  const status = async () => (await scene.must((api) => api("GET /v1/backup-status"))).items;
  await scene.write();
  await scene.backUp();
  const [first, names] = [await status(), new Set(objects.keys())];
  await scene.write();
  await scene.backUp();
  for (const name of objects.keys()) if (!names.has(name)) objects.delete(name);
  await scene.upkeep("verify");
  assert.match(await scene.problems(), /1 backup in repository r0 .* gone/);
  assert.deepEqual(await status(), first);
});

test("a store cannot keep a backup out of a verification and yet list it afterwards", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  const store = scene.stores[0]!;
  await scene.write();
  await scene.backUp();
  for (const name of store.objects.keys())
    if (/^(blocks|pages)/.test(name)) store.objects.delete(name);
  // The second read of the record is the one that precedes the walk of its hash tree.
  const get = store.get.bind(store);
  let readCount = 0;
  store.get = async (name, range) =>
    name.startsWith("backups/") && ++readCount === 2 ? null : get(name, range);
  await scene.upkeep("verify");
  assert.match(await scene.problems(), /1 backup in repository r0 .* gone/);
});

test("a verification that fails does not end the warning about a store", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  const store = scene.stores[0]!;
  await scene.write();
  await scene.backUp();
  store.objects.delete("repository.json");
  await scene.upkeep("verify");
  store.objects.clear();
  assert.equal((await scene.upkeep("verify")).ok, false);
  assert.match(await scene.problems(), /repository_altered/);
});

test("a change of a repository that has taken effect is not reported as refused", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  const store = scene.stores[0]!;
  await scene.write();
  await scene.backUp();
  store.objects.delete("repository.json");
  store.put = () => Promise.reject(new StoreError("denied", "it is read-only"));
  const node = scene.cluster.anyNode()!;
  const key = node.backups.keys.accessTo(node.control.state().repositories.r0!)!.identity;
  const change = { name: "r0", address: "/srv/0", key, bytesPerSecondMax: MiB };
  const { repository, recoveryFile } = await scene.must((api) =>
    api("POST /v1/repositories", change),
  );
  assert.equal(repository.bytesPerSecondMax, MiB);
  assert.ok(recoveryFile.includes(key));
});

test("a repository is created only in an empty place, and a refusal leaves nothing behind", async () => {
  const scene = await StoreScene.begin(1, ["/srv/0"]);
  const [used, foreign, readOnly] = scene.stores;
  await scene.plantForeignFiles(foreign!);
  readOnly!.put = () => Promise.reject(new StoreError("denied", "it is read-only"));
  const create = async (address: string, brick?: number) =>
    JSON.stringify(
      await scene.ask((api) => api("POST /v1/repositories", { name: "new", address, brick })),
    );
  const before = [used!.received.length, foreign!.received.length];
  assert.match(await create("/srv/0"), /is repository r0 already/);
  assert.match(await create("/srv/0", 2), /is not empty/);
  assert.match(await create("/srv/1"), /is not empty, it has .*invoice/);
  assert.match(await create("/srv/2"), /it is read-only/);
  assert.deepEqual([used!.received.length, foreign!.received.length], before);
  assert.equal(used!.removed.size + foreign!.removed.size, 0);
  assert.equal((await scene.must((api) => api("GET /v1/repositories"))).items.length, 1);
});
