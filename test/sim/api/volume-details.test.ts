import assert from "node:assert/strict";
import { test } from "node:test";
import { holdersOf } from "../../../brick/cluster/holders.ts";
import { detailsText } from "../../../tools/endisk/commands/volumes/volume-details.ts";
import { volumeName as name } from "../sim-cluster.ts";
import { holdVolume } from "../testing/hold-volume.ts";
import { apiAt } from "../testing/sim-api.ts";
import { beginOperating } from "../verbs/operator.ts";

test("one call tells a volume's hosts, snapshots, schedules and backups, also to its project", async () => {
  const { cluster, world, operator, order } = await beginOperating(1, "another brick", 0, {
    shardCount: 2,
  });
  const show = () => order("GET /v1/volumes/{name}", { name });
  assert.deepEqual(detailsText(await show(), 0), [
    ...["no host is logged in", "no snapshots", "no snapshot schedule", "no backup"],
  ]);
  await world.complete(operator.snapshot());
  await world.complete(operator.backup());
  const project = await world.complete(operator.project());
  await order("POST /v1/volumes/{name}/move", { name, project });
  for (const snapshot of "abcdef") {
    await order("POST /v1/snapshots", { name: snapshot, volumes: [name] });
  }
  const [repository, keep] = [await world.complete(operator.repository()), { daily: 7 }];
  await order("POST /v1/volumes/{name}/journal", { name, windowSeconds: 3600 });
  await order("POST /v1/backup-schedules", { volumes: [name], repository, keep });
  await cluster.poll(async () => (await show()).details!.backups[0]?.lastGoodAt !== undefined);
  const { uuid } = cluster.state.volumes[name]!;
  const hold = holdVolume(cluster.node(1), uuid, "iqn.2026-11.example:web,i,0x01");
  await cluster.until(() => hold.isRecorded());
  hold.end("lost");
  await cluster.until(() => holdersOf(cluster.state, uuid)[0]!.awaySinceMs !== undefined);
  const { details } = await show();
  const { items } = await order("GET /v1/snapshots", { volume: name });
  assert.equal(details!.snapshotCount, items.length);
  const newest = items.slice(0, 5).map(({ id, name, takenAt }) => ({ id, name, takenAt }));
  assert.deepEqual(details!.newestSnapshots, newest);
  await order("POST /v1/schedules", { selector: {}, keep });
  await order("POST /v1/backup-schedules", { selector: {}, repository, keep });

  const text = detailsText(await show(), operator.wallMs()).join("\n");
  assert.match(text, /example:web +away since/);
  assert.match(text, /and \d older/);
  assert.match(text, /next run/);
  // The reply lists only this volume for a selector, so a count would be wrong.
  assert.equal(text.match(/^all volumes {2}/gm)?.length, 2);
  assert.match(text, /journal of volume/);
  assert.match(text, new RegExp(`${name} +${repository} +.* ago`));

  const caller = { role: "viewer", project, by: "bob", account: null, session: null } as const;
  const requester = { caller, from: "", cookie: { set() {}, clear() {} } };
  const api = apiAt(cluster.node(1), { requester });
  const own = await world.complete(api("GET /v1/volumes/{name}", { name }));
  assert.ok(own.ok && own.value.details!.backups[0]!.lastGoodAt);
  assert.doesNotMatch(JSON.stringify(own), new RegExp(`"${repository}"`));
});
