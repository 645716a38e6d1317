import assert from "node:assert/strict";
import { readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { routes } from "../../control/api/http/routes.ts";
import { runEndisk } from "../harness/endisk-io.ts";
import type { RealCluster } from "../harness/real-cluster-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";

/** What `endisk site` and `endisk mirror` print, at two real sites of one brick each. */

const volumes = ["data:16MiB", "log:16MiB"];
const sites = new RealSites({ bricks: 1, delayMs: 0, lossChance: 0, restart: false, volumes });
const { bern, oslo } = sites;
before(() => sites.start());
after(() => sites.dispose());

const mirror = (site: RealCluster, line: string) => site.endisk("mirror", ...line.split(" "));

async function refused(site: RealCluster, line: string, exit: number, expected: RegExp) {
  const { code, output } = await site.tryEndisk("mirror", ...line.split(" "));
  assert.match(output, expected);
  assert.equal(code, exit, line);
}

/** Masks the figures that change from one read to the next. */
const parseSteady = (json: string) =>
  JSON.parse(json, (key, value) =>
    /^(?:lagSeconds|syncedAt|link)$/.test(key) ? typeof value : value,
  );

/** With --json, each listing must print the API's reply, and that must match its schema. */
async function compareListings(site: RealCluster) {
  const listings = [
    ["site list", "GET /v1/sites", await site.callApi("GET /v1/sites", { check: true })],
    ["mirror status", "GET /v1/mirrors", await site.callApi("GET /v1/mirrors", {})],
    [
      "mirror status db",
      "GET /v1/mirrors/{name}",
      await site.callApi("GET /v1/mirrors/{name}", { name: "db" }),
    ],
  ] as const;
  for (const [command, route, reply] of listings) {
    assert.deepEqual(routes[route].reply.parse(reply), reply, route);
    const printed = await site.endisk(...command.split(" "), "--json");
    assert.deepEqual(parseSteady(printed), parseSteady(JSON.stringify(reply)), command);
  }
}

test("an operator pairs two clusters, changes the site, and removes it", async () => {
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
  await oslo.endisk("site", "remove", (await oslo.callApi("GET /v1/sites")).items[0]!.name);
  rmSync(file);
});

test("the commands of mirrors wait for their result, and say what an operator must know", async () => {
  await sites.pair();
  const create = "create db --volume data --volume log --to oslo";
  await refused(bern, `${create} --fec 8`, 2, /--fec "8" is not R,C/);
  await refused(bern, `${create} --mode network-sync`, 2, /--rate/);
  await refused(bern, "failover db", 4, /there is no mirror db/);
  const options = "--mode network-sync --rate 20MiB --fec 8,2 --timeout 5s --remote-sync log";
  const made = await mirror(bern, `${create} ${options} --wait`);
  assert.match(made, /^state +ok, protected$/m);
  assert.match(made, /^mode +network-sync, timeout 5 s, RPO 1 min, at most 20MiB\/s, FEC 8,2$/m);
  assert.match(made, /^volumes +data, log \(remote-sync\)$/m);
  await compareListings(bern);
  assert.match(await mirror(oslo, "status"), /^db +secondary +bern +network-sync /m);
  assert.match(await oslo.endisk("volume", "list"), /^data .* db, secondary /m);
  const complete = (line: string) =>
    runEndisk(["complete", "bash", `endisk mirror ${line.replace("DIR", oslo.data)} `]);
  assert.equal((await complete("failover --data DIR")).output, "db\n");
  assert.equal((await complete("create x --data DIR --to")).output, "bern\n");
  await refused(oslo, "delete db", 5, /at the primary site, or use --force/);

  await mirror(bern, "set db --mode async --every 1h --rate off");
  const askedAt = new Date().toISOString();
  await mirror(bern, "set db --compare-all --wait");
  const compared = JSON.parse(await mirror(bern, "status db --json"));
  assert.ok(compared.syncedAt >= askedAt, "--wait has waited for the comparison");
  assert.equal(compared.settings.bytesPerSecondMax, 0);

  assert.match(await mirror(bern, "demote db"), /Snapshot before-demotion-\w+ keeps/);
  assert.match(await bern.endisk("status"), /mirror db has no primary/);
  assert.doesNotMatch(await mirror(bern, "failover db"), /WARNING/);
  await mirror(bern, "set db --wait");
  await bern.killAll([1]);
  await refused(oslo, "failover db", 5, /cannot be reached.*--force/);
  const forced = await mirror(oslo, "failover db --force");
  assert.match(forced, /all that bern wrote before 20\d\d-[\d-]+ [\d:]+Z[\s\S]*WARNING/);
  assert.match(await mirror(oslo, "status db"), /^mirror +db, primary /);
  assert.match(await mirror(oslo, "delete db --force"), /is deleted, and its volumes stay/);
  assert.match(await mirror(oslo, "status"), /^no mirrors/);
  const offered = await oslo.endisk("site", "offer", "bern", "--volume", "data");
  assert.match(offered, /^site bern may adopt and OVERWRITE volume data until 20/m);
});
