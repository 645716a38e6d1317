import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import type { Top } from "../../../control/api/resources/traffic-resources.ts";
import { SimCluster } from "../sim-cluster.ts";

const [web, mail] = ["iqn.2026-11.example:web", "iqn.2026-11.example:mail"];

async function begin() {
  const cluster = await SimCluster.start();
  await cluster.api("POST /v1/projects", { name: "lab" });
  await cluster.volume("db", { project: "lab", sizeBytes: 16 * MiB });
  await cluster.volume("spool", { sizeBytes: 16 * MiB });
  const write = async (host: string, name: string, through: number, count: number) => {
    const nexus = { initiatorPort: `${host},i,0x00023d000001`, targetPort: through };
    for (let at = 0; at < count; at += 1) {
      const data = [Buffer.alloc(4 * KiB, at + 1)];
      const done = cluster.volumeAt(through, name)!.write(0, data, new VolumeTask(nexus));
      assert.ok((await cluster.world.complete(done)).ok);
    }
  };
  return { cluster, write, since: timeOf(cluster.node(1).control.dateMs()) };
}

/** The writes of each row, by its name. */
function writesIn({ since, until, volumes, hosts, bricks }: Top) {
  const seconds = (Date.parse(until) - Date.parse(since)) / 1000;
  return [...volumes, ...hosts, ...bricks].map((row) => {
    const count = Math.round((row.traffic.writeBytesPerSecond * seconds) / (4 * KiB));
    return `${"number" in row ? row.number : row.name} ${count}`;
  });
}

test("top names who is busy now, and who was before a stop and a power cut", async () => {
  const { cluster, write, since } = await begin();
  for (const [name, brick] of Object.entries({ db: 1, spool: 3 })) {
    assert.ok((await cluster.world.complete(cluster.volumeAt(brick, name)!.moveTo(brick))).ok);
  }
  await write(web, "db", 1, 6);
  // Brick 2 forwards these to the gateway.
  await write(mail, "db", 2, 2);
  await write(mail, "spool", 3, 1);
  await cluster.poll(async () => (await cluster.api("GET /v1/top")).volumes.length > 0);
  // A simulated stop ends by a kill, while a real one closes the services first.
  await cluster.world.complete(cluster.node(3).history.close());
  await cluster.stop(3);
  await cluster.run(65_000);
  assert.deepEqual((await cluster.api("GET /v1/top")).volumes, []);
  const partial = await cluster.api("GET /v1/top", { since });
  assert.deepEqual([partial.missingBricks, partial.volumes.length], [[3], 1]);

  cluster.crash(1, 2);
  await cluster.boot(1, 2, 3);
  await cluster.settled();
  const top = await cluster.api("GET /v1/top", { since });
  assert.deepEqual(writesIn(top), ["db 8", "spool 1", `${web} 6`, `${mail} 3`, "1 8", "3 1"]);
  assert.deepEqual([top.hosts[1]!.volumes, top.missingBricks], [["db", "spool"], []]);
  const spool = await cluster.api("GET /v1/top", { since, volume: "spool" });
  assert.deepEqual(writesIn(spool), ["spool 1", `${mail} 1`, "3 1"]);
  for (const period of ["hour", "day", "month"] as const) {
    const history = await cluster.api("GET /v1/volumes/{name}/history", { name: "db", period });
    assert.ok(
      history.writeBytesPerSecond.some((rate) => rate > 0),
      period,
    );
  }
  assert.ok(cluster.world.machine(3).disk.file("history/space"));

  await cluster.api("POST /v1/volumes/{name}/rename", { name: "db", to: "orders" });
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "spool" });
  const { volumes } = await cluster.api("GET /v1/top", { since });
  assert.deepEqual(
    volumes.map(({ name, deleted }) => `${name} ${deleted}`),
    ["orders undefined", "spool true"],
  );
});

test("a project sees only what its volumes did while they were its own", async () => {
  const { cluster, write, since } = await begin();
  await write(web, "db", 1, 2);
  await write(mail, "spool", 1, 5);
  await cluster.run(15_000);
  const { api } = cluster.operatorOf("lab");
  const seen = async () => writesIn(await api("GET /v1/top", { since }));
  assert.deepEqual(await seen(), ["db 2", `${web} 2`]);
  const [all, own] = [
    await api("GET /v1/history", {}),
    await api("GET /v1/volumes/{name}/history", { name: "db" }),
  ];
  assert.equal(all.responseMs.join(), own.responseMs.join());
  await assert.rejects(api("GET /v1/top", { volume: "spool" }), /there is no volume spool/);
  await cluster.api("POST /v1/volumes/{name}/move", { name: "spool", project: "lab" });
  await cluster.api("POST /v1/volumes/{name}/move", { name: "db" });
  await cluster.run(1000);
  assert.deepEqual(await seen(), []);
});

test("a history that cannot be written or read stops no brick, and status shows it", async () => {
  const { cluster, write, since } = await begin();
  for (const { disk } of cluster.world.machines) {
    disk.fault = (_call, path) => (path.startsWith("history/") ? "EIO" : null);
  }
  await cluster.reboot(1);
  await write(web, "db", 1, 2);
  await cluster.run(65_000);
  assert.deepEqual(writesIn(await cluster.api("GET /v1/top", { since })).slice(0, 1), ["db 2"]);
  const { workers } = await cluster.api("GET /v1/status");
  const failing = workers.filter(({ state }) => state === "failing");
  assert.match(failing.map((it) => it.lastError?.message).join(), /history is only in memory/);
  assert.deepEqual(
    cluster.bricks.map((brick) => cluster.node(brick).store.superblock.boot),
    [2, 1, 1],
  );
});

test("times outside the history are refused with the reason", async () => {
  const { cluster, since } = await begin();
  const at = (days: number) => timeOf(Date.parse(since) + days * 86_400_000);
  for (const [fields, why] of [
    [{ since: at(1) }, /lies in the future/],
    [{ since: at(-1), until: at(-2) }, /must lie before/],
    [{ since: at(-41), until: at(-40) }, /goes back 31 days/],
  ] as const) {
    await assert.rejects(cluster.api("GET /v1/top", fields), why);
  }
});
