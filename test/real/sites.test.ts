import assert from "node:assert/strict";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { RealSites } from "../harness/real-sites-io.ts";

test("an operator pairs two clusters, changes the site, and removes it", async (context) => {
  const sites = new RealSites({ bricks: 1, capacity: "256MiB", delayMs: 20, lossChance: 0 });
  context.after(() => sites.dispose());
  const { bern, oslo } = sites;
  await sites.start();
  const file = join(oslo.folder, "oslo.token");
  await oslo.endisk("site", "token", "--out", file);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  await assert.rejects(oslo.endisk("site", "token", "--out", file), /exists: delete it/);
  await assert.rejects(oslo.endisk("site", "add", "self", "--token-file", file), /with itself/);
  assert.match(
    await bern.endisk("site", "add", "oslo", "--token-file", file),
    /paired with site oslo/,
  );
  assert.match(
    await oslo.endisk("site", "list"),
    /^site-[0-9a-f]{6} +yes +0 +none +yes +127\.0\.0\.2:/m,
  );
  const changes = ["--name", "north", "--quota", "1GiB", "--no-takeover"];
  assert.match(
    await bern.endisk("site", "set", "oslo", ...changes),
    /^north .* 1(\.0+)? ?GiB +no /m,
  );

  const secretPart = readFileSync(file, "utf8").slice(80, 120);
  for (const cluster of [bern, oslo]) {
    const records = [
      await cluster.callApi("GET /v1/audit"),
      await cluster.callApi("GET /v1/events"),
    ];
    assert.match(JSON.stringify(records), /POST \/v1\/site.*site_paired/);
    assert.ok(!JSON.stringify([records, cluster.lines]).includes(secretPart));
  }

  await bern.endisk("site", "remove", "north");
  assert.match(await oslo.endisk("site", "list"), / no .*does not know this pairing/s);
  await assert.rejects(bern.endisk("site", "add", "oslo", "--token-file", file), /wrong or used/);
});
