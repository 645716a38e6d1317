import assert from "node:assert/strict";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { type FoundObject, StoreError } from "../../../brick/backup/store/backup-store.ts";
import { type HostileStore, lieKinds } from "../../../brick/backup/store/testing/hostile-store.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { warningsIn } from "../../../control/api/client/api-call.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { pendingRestore } from "../../../tools/endisk/commands/wait-for-job.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { someSeeds, volumeName } from "../sim-cluster.ts";
import {
  backUp,
  begin,
  deleteNewest,
  grainCount,
  problemsOf,
  restoreAll,
  type Site,
  second,
  secret,
  upkeep,
  write,
} from "./hostile-site.ts";

/** Whole clusters, with the real backup code, whose stores are hostile, full or hanging. */

/** Files of somebody else, under names that look like END's. */
const foreignNames = ["removals/invoice.pdf", "unfinished/novel.txt", `blocks/${"a".repeat(24)}`];
const day = 86_400 * second;

async function plantForeignFiles(store: HostileStore): Promise<void> {
  for (const name of foreignNames) await store.put(name, [Buffer.from("not END's")]);
  for (const name of foreignNames) store.objects.get(name)!.storedMs = 0;
}

function assertUntouchedAndUnread(site: Site, store: HostileStore, isEncrypted: boolean): void {
  assert.deepEqual(
    foreignNames.filter((name) => store.removed.has(name)),
    [],
  );
  // Packs are compressed, which keeps the first line of a block readable.
  for (const text of [secret, `"${volumeName}"`, ...[...site.contents.keys()].slice(0, 1)]) {
    const isSeen = store.received.some(
      ({ name, bytes }) => name.includes(text) || bytes.includes(text),
    );
    assert.equal(isSeen, !isEncrypted, text);
  }
  assert.deepEqual([...store.told].sort(), lieKinds);
}

for (const seed of someSeeds(2)) {
  const isEncrypted = seed % 2 === 1;
  test(`seed ${seed}: a hostile store gets no secret, restores nothing wrong, and is named`, async () => {
    const site = await begin(["/srv/0"], seed, isEncrypted);
    const store = site.stores[0]!;
    await plantForeignFiles(store);
    for (let count = 0; count < 2; count += 1) {
      await write(site);
      assert.ok(await backUp(site));
    }
    // Random damage rarely passes zstd's own checksum, but a sound pack in the wrong place does.
    const packs = [...store.objects].filter(([name]) => /^blocks\/.*\./.test(name));
    const [[, older], [name, newer]] = [packs[0]!, packs[1]!];
    store.objects.set(name, older);
    assert.deepEqual(await restoreAll(site), { restored: 1, failed: 1 });
    store.objects.set(name, newer);
    assert.ok((await upkeep(site, "verify")).ok);
    assert.doesNotMatch(await problemsOf(site), /repository_altered/);
    const counts = { restored: 0, failed: 0 };
    let problems = "";
    const lieChances = [0.02, 0.05, 0.05, 0.1, 0.1, 0.3];
    const hasTriedAll = () => store.told.size === lieKinds.length && counts.failed > 0;
    for (let round = 0; round < lieChances.length || !hasTriedAll(); round += 1) {
      assert.ok(round < 100, `only these lies were told: ${[...store.told]}`);
      store.lieChance = lieChances[round] ?? 0.3;
      await write(site);
      await backUp(site);
      problems += await problemsOf(site);
      await site.cluster.api("POST /v1/backups/cancel", { repository: "r0" });
      if (round % 2 === 1) await deleteNewest(site);
      await upkeep(site, "prune", round % 2 === 1);
      await upkeep(site, "verify");
      problems += await problemsOf(site);
      const { restored, failed } = await restoreAll(site);
      counts.restored += restored;
      counts.failed += failed;
    }
    assert.ok(counts.restored > 0 && counts.failed > 0, JSON.stringify(counts));
    assert.match(problems, /repository_altered: repository r0: /);
    assertUntouchedAndUnread(site, store, isEncrypted);
  });

  test(`seed ${seed}: one hostile backup server of four stops nothing, and is named`, async () => {
    const site = await begin(["servers:labs"], seed);
    const liar = seed % 4;
    const store = site.stores[liar]!;
    await plantForeignFiles(store);
    for (const [round, lieChance] of [0.1, 0.5, 1].entries()) {
      store.lieChance = lieChance;
      for (let count = 0; count < (round === 1 ? 2 : 1); count += 1) {
        await write(site);
        assert.ok(await backUp(site), await problemsOf(site));
      }
      if (round === 1) assert.ok(await deleteNewest(site));
      // Only an immediate prune frees anything within the seconds that this test lasts.
      assert.ok((await upkeep(site, "prune", round === 1)).ok);
      const verified = await upkeep(site, "verify");
      assert.ok(verified.ok && verified.value.damagedCount === 0, JSON.stringify(verified));
      assert.deepEqual(await restoreAll(site), { restored: round + 1, failed: 0 });
    }
    // The random lies seldom change only the payload of a fragment that is needed.
    store.lieChance = 0;
    for (const { bytes } of store.objects.values()) bytes[bytes.length - 1]! ^= 1;
    assert.deepEqual(await restoreAll(site), { restored: 3, failed: 0 });
    assert.ok([...store.removed].some((name) => name.startsWith("pages/")));
    assert.match(await problemsOf(site), new RegExp(`r0: backup server lab${liar}: `));
    assertUntouchedAndUnread(site, store, true);
  });
}

test("stores that hang are reported within a minute, and delay no other repository", async () => {
  const site = await begin(["/srv/0", "/srv/1", "/srv/2"]);
  const { world } = site.cluster;
  await write(site);
  const thawed = Promise.withResolvers<void>();
  for (const store of site.stores.slice(0, 2)) {
    const get = store.get.bind(store);
    store.get = (...asked) => thawed.promise.then(() => get(...asked));
  }
  for (const repository of ["r0", "r1"])
    await site.cluster.api("POST /v1/backups", { volumes: [volumeName], repository });
  await world.runFor(55 * second);
  assert.match(await problemsOf(site), /repository r0: .srv.0 does not answer/);
  assert.ok(await backUp(site, "r2"));
  thawed.resolve();
  await world.runFor(15 * second);
  assert.doesNotMatch(await problemsOf(site), /repository_hanging/);
});

test("a slow store that still answers small reads is not reported as hanging", async () => {
  const site = await begin(["/srv/0"]);
  await write(site);
  site.stores[0]!.put = () => new Promise(() => {});
  assert.equal(await backUp(site, "r0", 70 * second), false);
  assert.doesNotMatch(await problemsOf(site), /repository_hanging/);
});

test("a full repository is emptied by cancelling, deleting and pruning at once", async () => {
  const site = await begin(["/srv/0"]);
  const store = site.stores[0]!;
  for (let count = 0; count < 2; count += 1) {
    await write(site);
    assert.ok(await backUp(site));
  }
  // Like a bucket over its quota, it refuses every write, however small.
  const put = store.put.bind(store);
  const quotaBytes = store.usedBytes();
  store.put = (...asked) =>
    store.usedBytes() < quotaBytes - grainBytes
      ? put(...asked)
      : Promise.reject(new StoreError("full", "it is full"));
  await write(site);
  assert.equal(await backUp(site), false);
  assert.match(await problemsOf(site), /backup cancel --to r0.*prune r0 --now/);
  assert.match(JSON.stringify(await upkeep(site, "prune", true)), /would lose its data/);
  await site.cluster.api("POST /v1/backups/cancel", { repository: "r0" });
  for (const { id } of (await site.cluster.api("GET /v1/backups", { repository: "r0" })).items) {
    await site.cluster.api("POST /v1/backups/{backup}/delete", { repository: "r0", backup: id });
  }
  assert.deepEqual((await site.cluster.api("GET /v1/backup-status")).items, []);
  const pruned = await upkeep(site, "prune", true);
  assert.ok(
    pruned.ok && pruned.value.freedBytes! > grainCount * grainBytes,
    JSON.stringify(pruned),
  );
  assert.ok(await backUp(site));
  assert.deepEqual(await restoreAll(site), { restored: 1, failed: 0 });
});

test("a backup that its store has dropped is reported, and is no longer the last good one", async () => {
  const site = await begin(["/srv/0"]);
  const { objects } = site.stores[0]!;
  const status = async () => (await site.cluster.api("GET /v1/backup-status")).items;
  await write(site);
  await backUp(site);
  const [first, names] = [await status(), new Set(objects.keys())];
  for (let count = 0; count < 2; count += 1) {
    await site.cluster.run(2 * second);
    await write(site);
    await backUp(site);
  }
  for (const name of objects.keys()) if (!names.has(name)) objects.delete(name);
  const verified = await upkeep(site, "verify");
  assert.deepEqual(verified.ok && verified.value.damaged![0]!.gone, {
    after: first[0]!.lastGoodAt,
  });
  assert.match(await problemsOf(site), /1 backup in repository r0 .* gone/);
  assert.match(await problemsOf(site), /1 older backup of volume disk0 is gone/);
  assert.deepEqual(
    (await status()).map(({ problems: _, ...rest }) => rest),
    first,
  );
});

test("a store cannot keep a backup out of a verification and yet list it afterwards", async () => {
  const site = await begin(["/srv/0"]);
  const store = site.stores[0]!;
  await write(site);
  await backUp(site);
  for (const name of store.objects.keys())
    if (/^(blocks|pages)/.test(name)) store.objects.delete(name);
  // The second read of the record is the one that precedes the walk of its hash tree.
  const get = store.get.bind(store);
  let readCount = 0;
  store.get = async (name, range) =>
    name.startsWith("backups/") && ++readCount === 2 ? null : get(name, range);
  await upkeep(site, "verify");
  assert.match(await problemsOf(site), /1 backup in repository r0 .* gone/);
});

test("a verification that fails does not end the warning about a store", async () => {
  const site = await begin(["/srv/0"]);
  const store = site.stores[0]!;
  await write(site);
  await backUp(site);
  store.objects.delete("repository.json");
  await upkeep(site, "verify");
  store.objects.clear();
  assert.equal((await upkeep(site, "verify")).ok, false);
  assert.match(await problemsOf(site), /repository_altered/);
});

test("a change of a repository that has taken effect is not reported as refused", async () => {
  const site = await begin(["/srv/0"]);
  const store = site.stores[0]!;
  await write(site);
  await backUp(site);
  store.objects.delete("repository.json");
  store.put = () => Promise.reject(new StoreError("denied", "it is read-only"));
  const node = site.cluster.anyNode()!;
  const key = node.backups.keys.accessTo(node.control.state().repositories.r0!)!.identity;
  const change = { name: "r0", address: "/srv/0", key, bytesPerSecondMax: MiB };
  const { repository, recoveryFile } = await site.cluster.api("POST /v1/repositories", change);
  assert.equal(repository.bytesPerSecondMax, MiB);
  assert.ok(recoveryFile.includes(key));
});

test("a repository is created only in an empty place, and a refusal leaves nothing behind", async () => {
  const site = await begin(["/srv/0"]);
  const [used, foreign, readOnly] = site.stores;
  await plantForeignFiles(foreign!);
  readOnly!.put = () => Promise.reject(new StoreError("denied", "it is read-only"));
  const create = async (address: string, brick?: number) =>
    JSON.stringify(
      await site.cluster.ask("POST /v1/repositories", { name: "new", address, brick }),
    );
  const before = [used!.received.length, foreign!.received.length];
  assert.match(await create("/srv/0"), /is repository r0 already/);
  assert.match(await create("/srv/0", 2), /is repository r0 already/);
  assert.match(await create("/srv/1"), /is not empty, it has .*invoice/);
  assert.match(await create("/srv/2"), /it is read-only/);
  for (const [name, object] of used!.objects) readOnly!.objects.set(name, object);
  assert.match(await create("/srv/2"), /is not empty/, "it holds a copy of a repository");
  assert.deepEqual([used!.received.length, foreign!.received.length], before);
  assert.equal(used!.removed.size + foreign!.removed.size, 0);
  assert.equal((await site.cluster.api("GET /v1/repositories")).items.length, 1);
});

test("a restore names a missing pack's bytes, and only an accepted loss makes them errors", async () => {
  const site = await begin(["/srv/0"]);
  const { cluster } = site;
  const { objects } = site.stores[0]!;
  /** Takes objects out of the store, and returns a function that puts them back. */
  const hide = (isMeant: (name: string) => boolean) => {
    const hidden = [...objects].filter(([name]) => isMeant(name));
    for (const [name] of hidden) objects.delete(name);
    return () => hidden.map(([name, object]) => objects.set(name, object));
  };
  await write(site);
  await backUp(site);
  const older = new Set(objects.keys());
  await cluster.disk.write(grainBytes, Buffer.alloc(grainBytes, 7));
  await backUp(site);
  const from = { repository: "r0", backup: cluster.state.backedUp[0]!.digest, as: "old" };
  const restore = ["POST /v1/backups/{backup}/restore", from] as const;
  const returnPages = hide((name) => name.startsWith("pages/"));
  assert.match(await cluster.refusal(...restore), /none of it can be read/);
  returnPages();
  hide((name) => name.startsWith("blocks/") && !older.has(name));
  await cluster.api(...restore);
  const seen = { isDamaged: false };
  const waitAsCommand = () =>
    cluster.poll(async () => {
      const { jobs, health } = await cluster.api("GET /v1/status");
      return pendingRestore("old", jobs, health.problems, seen) === null;
    });
  await assert.rejects(waitAsCommand(), /within bytes 65536 to 131071; .*accept-loss old/);
  const old = new KnownDisk(cluster, "old");
  await old.open(1);
  const readFault = async () => {
    const read = await cluster.world.complete(cluster.volumeAt(1, "old")!.read(grainBytes, 512));
    return read.ok ? "none" : read.fault.code;
  };
  assert.equal(await readFault(), "unavailable");
  const mount = hide(() => true);
  await cluster.api("POST /v1/backups/accept-loss", { volume: "old" });
  assert.equal(await readFault(), "unavailable");
  assert.match(await problemsOf(site), /restore_stuck: .*there is no repository/);
  mount();
  await assert.rejects(waitAsCommand(), /old has lost .* at bytes 65536 to 131071;/);
  assert.equal(await readFault(), "lost");
  await old.write(grainBytes, Buffer.alloc(grainBytes, 7));
  for (const [grain, bytes] of cluster.disk.grains) {
    assert.ok(bytes.equals(await old.read(grain * grainBytes, grainBytes)));
  }
  await cluster.poll(async () => !/data_lost/.test(await problemsOf(site)));
});

test("a restore from a damaged repository completes when that moves to a sound copy", async () => {
  const site = await begin(["/srv/0"]);
  const { cluster, stores } = site;
  await write(site);
  await backUp(site);
  for (const [name, object] of stores[0]!.objects) {
    stores[1]!.objects.set(name, object);
    if (name.startsWith("blocks/")) stores[0]!.objects.delete(name);
  }
  const backup = cluster.state.backedUp[0]!.digest;
  await cluster.api("POST /v1/backups/{backup}/restore", { repository: "r0", backup, as: "old" });
  await cluster.until(() => cluster.state.volumes.old!.restore!.damage !== undefined);
  const key = cluster.node(1).backups.keys.accessTo(cluster.state.repositories.r0!)!.identity;
  await cluster.api("POST /v1/repositories", { name: "r0", address: "/srv/1", key });
  await new KnownDisk(cluster, "old").read(0, grainCount * grainBytes);
  await cluster.until(() => cluster.state.volumes.old!.restore === undefined);
});

/** Makes one backup to /srv/0, and copies the repository to /srv/1. */
async function beginCopied(encrypt = true) {
  const site = await begin(["/srv/0"], seedDefault, encrypt, { bricks: 2, shardCount: 1 });
  const { cluster } = site;
  const [store, copy] = [site.stores[0]!, site.stores[1]!];
  await cluster.api("POST /v1/volumes/{name}/label", { name: volumeName, set: { tier: "gold" } });
  await write(site);
  await backUp(site);
  const copyAll = () => {
    for (const [name, object] of store.objects)
      copy.objects.set(name, { ...object, lockedUntilMs: 0 });
  };
  copyAll();
  const list = async () => (await cluster.api("GET /v1/backups", { repository: "r0" })).items;
  const key = cluster.node(1).backups.keys.accessTo(cluster.state.repositories.r0!)!.identity;
  const move = (more = {}) =>
    cluster.ask("POST /v1/repositories", { name: "r0", address: "/srv/1", key, ...more });
  const first = { repository: "r0", backup: (await list())[0]!.id };
  return { ...site, store, copyAll, list, move, first };
}

test("a lock that the store cannot enforce comes with a warning, also if repeated", async () => {
  const { cluster, store, first } = await beginCopied();
  const input = { ...first, until: timeOf(cluster.state.wallTimeMs + day) };
  const lock = async () => warningsIn(await cluster.ask("POST /v1/backups/{backup}/lock", input));
  store.faults.canLock = false;
  assert.match((await lock()).join(), /no Object Lock/);
  assert.match((await lock()).join(), /no Object Lock/);
  store.faults.canLock = true;
  assert.deepEqual(await lock(), []);
});

test("a move locks the same objects in the new place, and a dry run locks none", async () => {
  const { cluster, stores, first, copyAll, move } = await beginCopied();
  const until = timeOf(cluster.state.wallTimeMs + day);
  await cluster.api("POST /v1/backups/{backup}/lock", { ...first, until });
  copyAll();
  const locksIn = (at: number) =>
    [...stores[at]!.objects].flatMap(([name, it]) =>
      it.lockedUntilMs ? [name, it.lockedUntilMs] : [],
    );
  assert.ok((await move({ dryRun: true })).ok);
  assert.deepEqual(locksIn(1), []);
  assert.deepEqual(warningsIn(await move()), []);
  assert.notDeepEqual(locksIn(0), []);
  assert.deepEqual(locksIn(1), locksIn(0));
});

test("a move to an old copy of a repository names the backups and locks that stay behind", async () => {
  const site = await beginCopied();
  const { api, state } = site.cluster;
  await api("POST /v1/backups/{backup}/lock", {
    ...site.first,
    until: timeOf(state.wallTimeMs + day),
  });
  site.copyAll();
  site.stores[1]!.faults.canLock = false;
  const before = await api("GET /v1/backup-status");
  await write(site);
  await backUp(site);
  const warnings = warningsIn(await site.move()).join("\n");
  const { problems, ...after } = (await api("GET /v1/backup-status")).items[0]!;
  assert.deepEqual([after], before.items);
  assert.equal(problems?.[0]?.code, "backups_damaged");
  assert.match(warnings, /lacks the newest backup of 1 volume.*\n.*1 locked backup/);
  assert.match(await problemsOf(site), /1 backup in repository r0 .* gone/);
  assert.ok(await backUp(site));
  assert.deepEqual(await restoreAll(site), { restored: 2, failed: 0 });
});

test("a store that a repository has left holds up none of its work, and judges no backup", async () => {
  const site = await beginCopied();
  const { cluster, store } = site;
  // It answers the probes, so it never counts as hanging.
  const [get, thawed] = [store.get.bind(store), Promise.withResolvers<FoundObject>()];
  store.get = (name, range) => (name.startsWith("backups/") ? thawed.promise : get(name, range));
  assert.equal(await backUp(site, "r0", 2 * second), false);
  await cluster.api("POST /v1/backups/cancel", { repository: "r0" });
  const { work } = cluster.node(1).backups;
  const old = cluster.state.repositories.r0!;
  void work.ask(old, { name: "list" });
  for (let count = 0; count < 8; count += 1) void work.ask(old, { name: "verify", share: 1 });
  await cluster.run(second);
  const moved = await site.move();
  assert.ok(moved.ok, JSON.stringify(moved));
  assert.deepEqual(warningsIn(moved), []);
  assert.ok(await backUp(site));
  assert.equal((await site.list()).length, 2);
  thawed.resolve({ bytes: Buffer.alloc(99), sizeBytes: 99 });
  await cluster.run(second);
  assert.equal(cluster.state.repositories.r0!.damagedCount, 0);
});

test("a store's wrong date does not make a restore lock its backup for centuries", async () => {
  const site = await beginCopied();
  const list = site.store.list.bind(site.store);
  site.store.list = async function* (prefix) {
    for await (const object of list(prefix)) yield { ...object, storedMs: Date.UTC(9000) };
  };
  await restoreAll(site);
  const lockedMs = Date.parse((await site.list())[0]!.lockedUntil!) - site.cluster.state.wallTimeMs;
  assert.ok(lockedMs > 3 * day && lockedMs < 40 * day, `${lockedMs / day} days`);
});

test("a store cannot choose the labels of a restored volume, even without encryption", async () => {
  const { cluster, store, first, list } = await beginCopied(false);
  const [, record] = [...store.objects].find(([name]) => name.startsWith("backups/"))!;
  record.bytes.write("lead", record.bytes.indexOf("gold"));
  // While the store hides the change behind the old date, the brick lists its authentic copy.
  for (const shown of [{ tier: "gold" }, undefined]) {
    assert.deepEqual(
      (await list()).map(({ labels }) => labels),
      [shown],
    );
    assert.match(
      await cluster.refusal("POST /v1/backups/{backup}/restore", { ...first, as: "back" }),
      /damaged/,
    );
    record.storedMs += 1;
  }
});

test("a restore whose record vanishes seldom asks for it, and resumes once it is back", async (t) => {
  const { cluster, store, first } = await beginCopied();
  const all = [...store.objects];
  const [name] = all.find(([name]) => name.startsWith("backups/"))!;
  // Without its blocks, the restore lasts until the restart, which drops the cached record.
  for (const [name] of all) if (name.startsWith("blocks/")) store.objects.delete(name);
  await cluster.api("POST /v1/backups/{backup}/restore", { ...first, as: "old" });
  cluster.crash(...cluster.bricks);
  store.objects.delete(name);
  const { mock } = t.mock.method(store, "get");
  await cluster.bringBack(...cluster.bricks);
  await cluster.until(() => cluster.state.volumes.old?.restore?.damage !== undefined);
  const askedCount = mock.calls.filter((call) => call.arguments[0] === name).length;
  assert.ok(askedCount <= 2, `${askedCount} requests for one pass and one retry`);
  for (const entry of all) store.objects.set(...entry);
  await cluster.run(second);
  const read = await new KnownDisk(cluster, "old").read(0, grainBytes);
  assert.ok(read.equals(cluster.disk.grains.get(0)!), "grain 0 is wrong");
});

test("the warning about a store outlives a restart, until a full verification is sound", async () => {
  const site = await begin(["/srv/0"]);
  const { objects } = site.stores[0]!;
  await write(site);
  await backUp(site);
  const [name, sound] = [...objects].find(([name]) => name.startsWith("backups/"))!;
  objects.set(name, { ...sound, bytes: Buffer.alloc(sound.bytes.length), storedMs: 1 });
  await site.cluster.api("GET /v1/backups", { repository: "r0" });
  objects.set(name, sound);
  assert.match(await problemsOf(site), /repository_altered/);
  await site.cluster.reboot(1, 2, 3);
  assert.match(await problemsOf(site), /repository_altered/);
  await upkeep(site, "verify");
  assert.doesNotMatch(await problemsOf(site), /repository_altered/);
});

for (const finder of ["verification", "backup"]) {
  test(`the next ${finder} reports an older backup that the store has dropped`, async () => {
    const site = await begin(["/srv/0"]);
    const { cluster } = site;
    const { objects } = site.stores[0]!;
    const backUpAnew = async () => {
      await write(site);
      assert.ok(await backUp(site));
    };
    const look = async () => {
      await (finder === "backup" ? backUpAnew() : upkeep(site, "verify"));
      await cluster.run(second);
      return problemsOf(site);
    };
    await backUpAnew();
    const first = [...objects.keys()].find((name) => name.startsWith("backups/"))!;
    for (let count = 0; count < 2; count += 1) await backUpAnew();
    const { items } = await cluster.api("GET /v1/backups", { repository: "r0" });
    await cluster.api("POST /v1/backups/{backup}/delete", {
      repository: "r0",
      backup: items[1]!.id,
    });
    assert.doesNotMatch(await look(), /repository_altered/);
    objects.delete(first);
    assert.match(await look(), /repository_altered: .* 1 older backup of volume disk0 is gone/);
    await upkeep(site, "verify");
    assert.doesNotMatch(await problemsOf(site), /repository_altered/);
  });
}

test("a store cannot drop an older backup unnoticed after the newest was deleted", async () => {
  const site = await begin(["/srv/0"], undefined, true, { bricks: 1, copies: 1 });
  const { objects } = site.stores[0]!;
  for (let count = 0; count < 3; count += 1) {
    await write(site);
    assert.ok(await backUp(site));
  }
  await site.cluster.run(second);
  assert.ok(await deleteNewest(site));
  await upkeep(site, "verify");
  assert.doesNotMatch(await problemsOf(site), /repository_altered/);
  objects.delete([...objects.keys()].find((name) => name.startsWith("backups/"))!);
  await upkeep(site, "verify");
  assert.match(await problemsOf(site), /1 older backup of volume disk0 is gone/);
});

test("a store cannot drop an older backup unnoticed once an upgrade is finished", async () => {
  let levels = { ...ownLevels, newest: 1 };
  const size = { bricks: 1, copies: 1, levelsOf: () => levels };
  const site = await begin(["/srv/0"], undefined, true, size);
  const { objects } = site.stores[0]!;
  for (let count = 0; count < 2; count += 1) {
    await write(site);
    assert.ok(await backUp(site));
  }
  levels = ownLevels;
  await site.cluster.reboot(1);
  await site.cluster.api("POST /v1/upgrade/finish");
  await site.cluster.run(second);
  objects.delete([...objects.keys()].find((name) => name.startsWith("backups/"))!);
  await upkeep(site, "verify");
  assert.match(await problemsOf(site), /1 older backup of volume disk0 is gone/);
});

test("a restore without its original volume has no fewer copies than that had", async () => {
  const site = await begin(["/srv/0"]);
  const { cluster } = site;
  await cluster.api("POST /v1/volumes", { name: "safe", sizeBytes: MiB, copies: 3 });
  await cluster.api("POST /v1/backups", { volumes: ["safe"], repository: "r0" });
  await cluster.until(() => cluster.state.backedUp.length > 0);
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "safe", now: true });
  const { items } = await cluster.api("GET /v1/backups", { repository: "r0" });
  await cluster.api("POST /v1/backups/{backup}/restore", {
    repository: "r0",
    backup: items[0]!.id,
    as: "b",
  });
  assert.equal(cluster.state.volumes.b!.copies, 3);
});

test("a change of a repository keeps the rate, the CA and the brick that it does not name", async () => {
  const { cluster } = await begin([]);
  const place = { name: "r0", address: "s3://backup/0", accessKeyId: "a", secretAccessKey: "b" };
  const ca = rootCertificates[0]!;
  await cluster.api("POST /v1/repositories", { ...place, ca, bytesPerSecondMax: MiB, brick: 2 });
  const access = () => cluster.anyNode()!.backups.keys.accessTo(cluster.state.repositories.r0!)!;
  const before = access();
  const change = async (more: object) => {
    const request = { ...place, key: before.identity, ...more };
    const { repository } = await cluster.api("POST /v1/repositories", request);
    return [repository.bytesPerSecondMax, repository.brick, access().ca ?? ""];
  };
  assert.deepEqual(await change({ secretAccessKey: "c" }), [MiB, 2, before.ca]);
  const defaults = { bytesPerSecondMax: 0, brick: null, ca: "" };
  assert.deepEqual(await change(defaults), [undefined, undefined, ""]);
});
