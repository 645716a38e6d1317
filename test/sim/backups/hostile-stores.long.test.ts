import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeName } from "../sim-cluster.ts";
import { backUp, begin, problemsOf, second, write } from "./hostile-site.ts";

test("backups that a schedule expires do not count as dropped, nor hide one that is", async () => {
  const site = await begin(["/srv/0"], undefined, true, { bricks: 1, copies: 1 });
  const { cluster } = site;
  const { objects } = site.stores[0]!;
  const schedule = { volumes: [volumeName], everySeconds: 300, keep: { daily: 1 } };
  const names = () => [...objects.keys()].filter((name) => name.startsWith("backups/"));
  await write(site);
  await backUp(site);
  const [manual] = names();
  await cluster.api("POST /v1/backup-schedules", { ...schedule, repository: "r0" });
  const nextRun = async () => {
    const before = cluster.state.backedUp[0]?.snapshot;
    await cluster.until(() => cluster.state.backedUp[0]?.snapshot !== before, 400 * second);
    await cluster.run(second);
  };
  for (let count = 0; count < 3; count += 1) await nextRun();
  assert.ok(names().length < 4, "none has expired");
  assert.doesNotMatch(await problemsOf(site), /repository_altered/);
  objects.delete(manual!);
  await nextRun();
  assert.match(await problemsOf(site), /1 older backup of volume disk0 is gone/);
});
