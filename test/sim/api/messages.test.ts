import assert from "node:assert/strict";
import { test } from "node:test";
import { damageAt, startForDamage, targetsIn, tryBoot } from "../testing/damage.ts";
import { startSmall } from "../testing/filling-host.ts";
import { statusAt } from "../testing/status.ts";
import { beginOperating } from "../verbs/operator.ts";

/** Error messages must be accurate and use the operator's terms. */

test("the error for a failed snapshot says 'cannot take' only once", async () => {
  const { cluster, operator } = await beginOperating(1, "another brick");
  const { world } = cluster;
  const volume = await world.complete(operator.volume());
  const { uuid } = cluster.state.volumes[volume]!;
  const by = { brick: operator.absent, boot: 1 };
  await cluster.submit({ type: "beginSnapshot", id: operator.id(), name: "s0", uuids: [uuid], by });
  const fields = { id: operator.id(), name: "s:1", volumes: [volume] };
  const reply = await world.complete(operator.ask("POST /v1/snapshots", fields));
  assert.match(reply.ok ? "" : reply.fault.message, /^cannot take snapshot s:1: (?!.*cannot take)/);
});

test("a command that loses its leader reports that it may have been applied", async () => {
  const { cluster, operator } = await beginOperating(1, "the leader");
  const name = await cluster.world.complete(operator.volume());
  const gateway = cluster.volumeHolder(name)!;
  for (const brick of [operator.absent, gateway]) cluster.crash(brick);
  const message = async () => {
    const reply = await cluster.world.complete(
      operator.ask("POST /v1/volumes/{name}/limit", { name, iops: 1000 }),
    );
    return reply.ok ? "" : reply.fault.message;
  };
  assert.match(
    await message(),
    /^the cluster had no leader.*may have been carried out.*endisk events/,
  );
  assert.doesNotMatch(await message(), /may have been/, "now the brick knows, and does nothing");
});

test("the error for too short a journal retention uses the request's field name and unit", async () => {
  const { cluster, operator } = await beginOperating(1, "another brick");
  const fields = { name: "disk0", windowSeconds: 60 };
  const reply = await cluster.world.complete(
    operator.ask("POST /v1/volumes/{name}/journal", fields),
  );
  assert.match(reply.ok ? "" : reply.fault.message, /^windowSeconds 60 must be from 3600 \(1 h\)/);
});

test("a brick that is down still counts towards capacity and used space", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.2));
  await cluster.run(2000);
  const before = (await statusAt(cluster, 1)).space;
  cluster.crash(3);
  await cluster.run(5000);
  const after = (await statusAt(cluster, 1)).space;
  assert.equal(after.capacityBytes, before.capacityBytes);
  assert.ok(after.usedBytes > 0.95 * before.usedBytes, `${after.usedBytes} of ${before.usedBytes}`);
  assert.ok(after.freeBytes < before.freeBytes);
});

test("a damaged Raft log is reported as a sentence, not as JSON", async () => {
  const cluster = await startForDamage();
  cluster.kill(3);
  const [{ path }] = targetsIn(cluster, 3, "Raft log") as [{ path: string; atBytes: number }];
  damageAt(cluster, 3, { path, atBytes: 4096 + 20 }, "junk");
  assert.equal(await tryBoot(cluster, 3), null);
  const lines = cluster.logLines.filter((line) => line.startsWith("brick 3: raft: "));
  assert.match(lines.join("\n"), /is damaged.*; the other bricks send what is missing/);
  assert.doesNotMatch(lines.join("\n"), /[{}]/);
});
