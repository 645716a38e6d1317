import assert from "node:assert/strict";
import { test } from "node:test";
import { StoreError } from "../../../brick/backup/store/backup-store.ts";
import { apiAt } from "../testing/sim-api.ts";
import { backUp, begin, second, upkeep, write } from "./hostile-site.ts";

/** The cluster must not blame the store for a backup that an operator has deleted. */

test("backups that are deleted at once, or without an answer, are not taken for dropped", async () => {
  const site = await begin(["/srv/0"], undefined, true, { bricks: 1, copies: 1 });
  const { cluster } = site;
  const store = site.stores[0]!;
  for (let count = 0; count < 6; count += 1) {
    await write(site);
    assert.ok(await backUp(site));
  }
  await cluster.run(second);
  const { items } = await cluster.api("GET /v1/backups", { repository: "r0" });
  const remove = (at: number) =>
    apiAt(cluster.node(1))("POST /v1/backups/{backup}/delete", {
      repository: "r0",
      backup: items[at]!.id,
    });
  const reported = async () => {
    await upkeep(site, "verify");
    return cluster.state.repositories.r0!.alteration;
  };
  await cluster.world.complete(Promise.all([1, 2, 3].map(remove)), 60 * second);
  assert.equal(await reported(), undefined);

  const honest = store.remove.bind(store);
  store.remove = async (names) => {
    await honest(names);
    throw new StoreError("unreachable", "it is down");
  };
  assert.equal((await cluster.world.complete(remove(4), 600 * second)).ok, false);
  store.remove = honest;
  assert.equal(await reported(), undefined);

  store.objects.delete([...store.objects.keys()].find((name) => name.includes(items[5]!.id))!);
  assert.match((await reported()) ?? "", /^1 older backup of volume disk0 is gone/);
});
