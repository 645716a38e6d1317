import assert from "node:assert/strict";
import { test } from "node:test";
import { mountLeaseMs } from "../../../brick/cluster/mount-clones.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { MountLeases } from "../../../control/planning/mount-leases.ts";
import { leftoversIn } from "../../../tools/endisk/transfer/leftovers.ts";
import { type SimCluster, volumeName as volume } from "../sim-cluster.ts";
import { collectUntil } from "../testing/replication.ts";
import { backUp, begin, type Site, second, upkeep, write } from "./hostile-site.ts";

/** What `endisk mount` and `backup restore --at` ask of the cluster. */

const [mount, data] = ["POST /v1/mounts", "GET /v1/mounts/{id}/data"] as const;
const [renew, end] = ["POST /v1/mounts/{id}/renew", "POST /v1/mounts/{id}/end"] as const;
const range = { offset: 100, length: 3 * grainBytes };
const alone = { bricks: 1, copies: 1, shardCount: 1 };
const repository = "r0";

/** Writes, lets `keep` keep that state, and returns its content and a time after it. */
async function keptBy(site: Site, keep: () => Promise<unknown>) {
  const { cluster } = site;
  await write(site);
  const grains = Buffer.concat([0, 1, 2, 3].map((grain) => cluster.disk.grains.get(grain)!));
  await keep();
  await cluster.run(2 * second);
  const at = timeOf(cluster.anyNode()!.control.dateMs());
  await cluster.run(2 * second);
  return { at, bytes: grains.subarray(range.offset, range.offset + range.length) };
}

async function assertShows({ api }: Pick<SimCluster, "api">, id: string, bytes: Buffer) {
  assert.ok((await api(data, { id, ...range })).equals(bytes), `mount ${id} has other bytes`);
}

const names = (cluster: SimCluster) => Object.keys(cluster.state.volumes);
/** The cluster keeps the snapshot of a volume's newest backup. */
const backUpTwice = async (site: Site) => {
  const kept = await keptBy(site, () => backUp(site));
  await keptBy(site, () => backUp(site));
  return kept;
};

test("a time leads to the newest state of any kind, which outlasts its retention", async () => {
  const site = await begin(["/srv/0"]);
  const { cluster } = site;
  const journal = "POST /v1/volumes/{name}/journal";
  const states = {
    backup: await backUpTwice(site),
    snapshot: await keptBy(site, () => cluster.snapshot("daily")),
    "recovery point": await keptBy(site, () =>
      cluster.api(journal, { name: volume, windowSeconds: 3600, everySeconds: 1 }),
    ),
  };
  await cluster.api("POST /v1/schedules", { selector: {}, keep: { hourly: 1 } });
  const mounts = [];
  for (const [kind, { at, bytes }] of Object.entries(states)) {
    const made = await cluster.api(mount, { volume, at });
    assert.equal(made.kind, kind);
    mounts.push({ ...made, bytes });
  }
  const { at } = states.backup;
  const { id: backup } = await cluster.api("GET /v1/backups/find", {
    repository,
    name: volume,
    at,
  });
  assert.equal(backup, mounts[0]!.name);
  assert.match(await cluster.refusal(mount, { volume, at: timeOf(1) }), /^not_found.* or before/);
  assert.match(await cluster.refusal(mount, { volume, at: "2999-01-01T00:00:00Z" }), /future/);

  const { items } = await cluster.api("GET /v1/volumes");
  assert.deepEqual([items.length, leftoversIn(items, []).volumes], [3, []]);
  assert.deepEqual((await cluster.api("GET /v1/schedules")).items[0]!.volumes, [volume]);

  await cluster.api("POST /v1/schedules", { selector: {} });
  await cluster.api(journal, { name: volume, now: true });
  for (const { id } of cluster.state.snapshots.filter(({ name }) => !name.startsWith("backup")))
    await cluster.api("POST /v1/snapshots/{name}/delete", { name: id });
  const deletion = await cluster.refusal("POST /v1/backups/{backup}/delete", {
    repository,
    backup,
  });
  assert.match(deletion, /locked/);
  await cluster.destroyVolume(volume);
  assert.ok((await upkeep(site, "prune", true)).ok);
  const { gcEpoch } = cluster.state;
  await collectUntil(cluster, () => cluster.state.gcEpoch > gcEpoch + 3);
  await cluster.reboot(...cluster.bricks);
  for (const { id, bytes } of mounts) {
    for (const brick of cluster.bricks) await assertShows(cluster.at(brick), id, bytes);
    await cluster.api(renew, { id });
    for (let round = 0; round < 2; round += 1) await cluster.api(end, { id });
  }
  assert.deepEqual([names(cluster), cluster.state.deleted], [[], {}]);
  await assertShows(cluster, (await cluster.api(mount, { volume, at })).id, states.backup.bytes);
});

test("the leader removes the clone of a mount that is not renewed, and no other", async () => {
  const { cluster } = await begin([], undefined, false, alone);
  await cluster.snapshot("daily");
  const [dead, alive, opened] = [
    await cluster.api(mount, { volume }),
    await cluster.api(mount, { volume }),
    await cluster.api(mount, { volume }),
  ];
  await cluster.api("POST /v1/volumes/{name}/allow", { name: opened.id, to: "everyone" });
  await cluster.api(end, { id: opened.id });
  const closed = await cluster.volume("closed", { loopback: false });
  await cluster.api(end, { id: closed.record.uuid });
  assert.deepEqual(new MountLeases().deletionsDue(cluster.state, 100 * mountLeaseMs), []);
  await cluster.run(mountLeaseMs - 10 * second);
  assert.equal(names(cluster).length, 5);
  await cluster.api(renew, { id: alive.id });
  await cluster.run(20 * second);
  assert.equal(names(cluster).length, 4);
  assert.match(await cluster.refusal(renew, { id: dead.id }), /^not_found/);
});

test("a project mounts its own past, and neither another's nor a repository by name", async () => {
  const site = await begin(["/srv/0"], undefined, true, alone);
  const { cluster } = site;
  const moveTo = (project: string) =>
    cluster.api("POST /v1/volumes/{name}/move", { name: volume, project });
  await cluster.api("POST /v1/projects", { name: "lab", volumesMax: 1 });
  await cluster.api("POST /v1/projects", { name: "shop" });
  await moveTo("lab");
  const [lab, shop] = [cluster.operatorOf("lab"), cluster.operatorOf("shop")];
  const states = [await backUpTwice(site), await keptBy(site, () => cluster.snapshot("daily"))];
  const ids: string[] = [];
  for (const { at, bytes } of states) {
    const { id } = await lab.api(mount, { volume, at });
    ids.push(id);
    assert.match(await shop.refusal(mount, { volume, at }), /^not_found/);
    assert.match(await shop.refusal(data, { id, ...range }), /^not_found/);
    assert.match(await shop.refusal(renew, { id }), /^not_found/);
    await shop.api(end, { id });
    await assertShows(lab, id, bytes);
  }
  assert.match(await lab.refusal(mount, { volume, repository }), /no repository r0/);
  site.stores[0]!.faults.isAway = true;
  assert.doesNotMatch(await lab.refusal(mount, { volume, at: states[0]!.at }), /r0|srv/);
  site.stores[0]!.faults.isAway = false;
  for (let count = 1; count < 16; count += 1) await lab.api(mount, { volume });
  assert.match(await lab.refusal(mount, { volume }), /has 16 mounts/);
  await moveTo("shop");
  for (const id of ids) {
    for (const it of [lab, shop])
      assert.match(await it.refusal(data, { id, ...range }), /not_found/);
  }
});

test("the API tells which volumes a backup was taken with, and when one has a newer", async () => {
  const site = await begin(["/srv/0"], undefined, false, alone);
  const { cluster } = site;
  await cluster.volume("log");
  await cluster.api("POST /v1/backups", { volumes: [volume, "log"], repository });
  await cluster.until(() => cluster.state.backedUp.length === 2);
  const find = () => cluster.api("GET /v1/backups/find", { repository, name: "log" });
  const { volumeCount, warnings } = await find();
  assert.equal(volumeCount, 2);
  assert.match(String(warnings), /was taken with disk0/);
  await keptBy(site, () => backUp(site));
  assert.match(String((await find()).warnings), /older than that of disk0/);
});
