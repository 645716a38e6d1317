import assert from "node:assert/strict";
import { test } from "node:test";
import { StoreError } from "../../../brick/backup/store/backup-store.ts";
import { MiB } from "../../../brick/sizes.ts";
import { noSiteNetwork } from "../platform/no-site-network.ts";
import { backUp, begin, type Site, second, upkeep, write } from "./hostile-site.ts";

/** Which Kubernetes claims the cluster reports as lost. test/csi/claims.test.ts has the driver. */

const small = { bricks: 1, copies: 1 };
const route = "GET /v1/backups/unrestored";
const labels = { "kubernetes/namespace": "shop", "kubernetes/claim": "db", "csi/request": "1" };

/** Makes the claim's volume, backs it up, and destroys it. */
async function serveClaim({ cluster }: Site): Promise<void> {
  await cluster.api("POST /v1/volumes", { name: "db", sizeBytes: MiB, copies: 1, labels });
  await cluster.api("POST /v1/backups", { volumes: ["db"], repository: "r0" });
  await cluster.until(() => cluster.state.backedUp.length > 0);
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "db", now: true });
}

async function isLost({ cluster }: Site, claim = "shop/db"): Promise<boolean> {
  return (await cluster.api(route, { claim })).takenAt !== undefined;
}

/** Fails every listing, and ends the brick's memory of earlier ones. */
async function cutOffStore({ cluster, stores }: Site): Promise<void> {
  await cluster.run(second);
  stores[0]!.list = () => {
    throw new StoreError("unreachable", "it is down");
  };
  await cluster.reboot(1);
}

async function afterDisaster(): Promise<Site> {
  const old = await begin(["/srv/0"], 1, true, small);
  await serveClaim(old);
  await write(old);
  assert.ok(await backUp(old));
  assert.equal(await isLost(old), false);
  const { keys } = old.cluster.node(1).backups;
  const key = keys.accessTo(old.cluster.state.repositories.r0!)!.identity;
  const other = {
    clock: old.cluster.world.clock,
    clusterId: "e".repeat(32),
    plug: () => noSiteNetwork,
  };
  const site = await begin([], 2, true, { ...small, site: other });
  for (const entry of old.stores[0]!.objects) site.stores[0]!.objects.set(...entry);
  await site.cluster.api("POST /v1/repositories", { name: "r0", address: "/srv/0", key });
  return site;
}

test("a claim is lost until this cluster has served it, which its own backup shows", async () => {
  const site = await afterDisaster();
  assert.deepEqual([await isLost(site), await isLost(site, "shop/new")], [true, false]);
  await serveClaim(site);
  await site.cluster.reboot(1);
  assert.equal(await isLost(site), false);
});

test("a store that is down holds no claim up if this cluster has made the repository", async () => {
  const site = await begin(["/srv/0"], 3, true, small);
  await serveClaim(site);
  await cutOffStore(site);
  assert.equal(await isLost(site, "shop/new"), false);
});

test("a store that is down holds claims up while it may have one that is lost", async () => {
  for (const isChecked of [false, true]) {
    const site = await afterDisaster();
    if (isChecked) await upkeep(site, "verify");
    await cutOffStore(site);
    assert.match(await site.cluster.refusal(route, { claim: "shop/db" }), /is not readable/);
  }
});

test("a store that is down holds no claim up once the lost ones are back", async () => {
  const site = await afterDisaster();
  await serveClaim(site);
  await upkeep(site, "verify");
  await cutOffStore(site);
  assert.equal(await isLost(site, "shop/new"), false);
});

test("a volume without a claim is not the claim that is called undefined", async () => {
  const site = await afterDisaster();
  assert.equal(await isLost(site, "undefined"), false);
});
