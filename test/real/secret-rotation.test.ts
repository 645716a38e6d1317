import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { runClient } from "../harness/endisk-io.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";

const cluster = new RealCluster({
  restart: false,
  peerEncryption: "on",
  volumes: ["disk0:1GiB", "disk1:1GiB"],
});
const load = () =>
  new VerifiedLoad({
    portals: [cluster.portal(2)],
    target: targetOf("disk0"),
    areaBytes: 16 * MiB,
    depth: 4,
    commandsPerSecond: 500,
    seed: 46,
  });
after(() => cluster.dispose());

const secretPath = (number: number) => join(cluster.brickFolder(number), "cluster.secret");
const secretAt = (number: number) => readFileSync(secretPath(number), "utf8");

test("the secret is rotated under load, and an old folder opens nothing afterwards", async (t) => {
  await cluster.start();
  const host = "iqn.2026-11.test:host";
  const chap = { user: "user", secret: "secret-of-the-host", weakest: "md5" } as const;
  await cluster.callApi("POST /v1/hosts", { name: host, chap });
  await cluster.endisk("volume", "allow", "disk1", host);
  const logIn = async (secret: string) => {
    const url = `iscsi://user%${secret}@${cluster.portal(2)}/${targetOf("disk1")}/0`;
    return (await runTool("iscsi-inq", ["-i", host, url])).code;
  };
  const copy = join(cluster.folder, "copy");
  mkdirSync(copy);
  copyFileSync(secretPath(1), join(copy, "cluster.secret"));
  const withCopy = (...args: string[]) =>
    runClient([...args, "--data", copy, "--api", cluster.api(2)]);
  assert.equal((await withCopy("volume", "list")).code, 0);

  const writes = load();
  t.after(() => writes.stop());
  writes.start();
  assert.ok(await writes.progress(100));
  const first = secretAt(1);
  await cluster.callApi("POST /v1/api-tokens", { name: "nightly" });
  assert.match(await cluster.endisk("secret", "rotate"), /has a new secret.*still work: nightly/s);
  assert.ok(await writes.progress(100));
  const report = await writes.stop();
  // test/sim/bricks/pauses.test.ts limits this time.
  t.diagnostic(`the longest command took ${Math.round(report.longestCommandMs)} ms`);
  assert.deepEqual([report.violations, report.refusals, report.disconnects], [[], {}, 0]);
  assert.notEqual(secretAt(1), first);
  assert.deepEqual([secretAt(2), secretAt(3)], [secretAt(1), secretAt(1)]);
  const files = readdirSync(cluster.brickFolder(1)).filter((name) => name.includes("secret"));
  assert.deepEqual(files, ["cluster.secret"]);
  assert.deepEqual([await logIn(chap.secret), (await logIn("not-the-secret")) === 0], [0, false]);
  const refused = await withCopy("volume", "list");
  assert.equal(refused.code, 6);
  assert.match(refused.output, /after `endisk secret rotate`, copy cluster.secret/);

  // The disk of brick 1 is stolen, and the thief starts it. The command line looks there first.
  cluster.kill(1);
  await cluster.waitGone(1);
  const statusOf = async () =>
    (await cluster.callApi("GET /v1/bricks/{number}", { number: 1 })).status;
  await cluster.waitFor("brick 1 is down", async () => (await statusOf()) === "down");
  const rotated = await cluster.endisk("secret", "rotate", "--without", "1", "--revoke-tokens");
  assert.doesNotMatch(rotated, /still work/);
  cluster.restartBrick(1);
  await cluster.waitForLine(/refused .*another cluster secret/);
  assert.equal(await statusOf(), "down");
  assert.notEqual(secretAt(1), secretAt(2));

  cluster.kill(1);
  await cluster.waitGone(1);
  copyFileSync(secretPath(2), secretPath(1));
  cluster.restartBrick(1);
  await cluster.waitHealthy(1);
  assert.deepEqual(await writes.verify(cluster.portal(1)), []);
  assert.deepEqual((await cluster.callApi("GET /v1/secret")).leftOut, []);
});
