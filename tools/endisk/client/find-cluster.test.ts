import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, test } from "node:test";
import { makeSecret, writeSecret } from "../../../control/api/api-secret-io.ts";
import { type UpCommandOptions, upPlan } from "../commands/bricks/up-plan.ts";
import { writeIdentity } from "../data-folder/brick-identity-io.ts";
import { rememberCluster } from "../data-folder/known-clusters-io.ts";
import { pidFileIn, takePidFile } from "../server/pid-file-io.ts";
import { type ClusterOptions, dataFolderDefault, findCluster } from "./find-cluster-io.ts";
import { startingBricks } from "./starting-bricks-io.ts";

const scratch = mkdtempSync(join(tmpdir(), "endisk-find-"));
const startFolder = process.cwd();
const environment = { ...process.env };
const inDefault = "127.0.0.1:3280";
const inOther = "127.0.0.1:4280";
const other = join(scratch, "other");

process.chdir(scratch);
process.env.XDG_STATE_HOME = join(scratch, "state");
makeBrick(dataFolderDefault, inDefault);
makeBrick(other, inOther);

afterEach(() => {
  delete process.env.ENDISK_API;
});
after(() => {
  process.chdir(startFolder);
  process.env = environment;
  rmSync(scratch, { recursive: true });
});

function makeBrick(folder: string, api: string): void {
  mkdirSync(folder);
  writeSecret(folder, makeSecret());
  writeIdentity(folder, {
    version: 1,
    clusterId: "0".repeat(32),
    number: 1,
    uuid: "1".repeat(32),
    origin: "init",
    begun: true,
    listen: "127.0.0.1:3320",
    portal: "127.0.0.1:3260",
    announce: "127.0.0.1:3260",
    api,
    domain: "",
    capacityBytes: 1,
    peers: [],
  });
}

function addressesOf(options: ClusterOptions): string[] {
  return findCluster(options).addresses;
}

test("command-line options override ENDISK_API, which overrides the default folder", () => {
  process.env.ENDISK_API = "127.0.0.1:5280";
  assert.deepEqual(addressesOf({}), ["127.0.0.1:5280"]);
  assert.deepEqual(addressesOf({ data: other }), [inOther]);
  assert.deepEqual(addressesOf({ api: "127.0.0.1:6280", data: other }), ["127.0.0.1:6280"]);
});

test("an empty ENDISK_API counts as unset", () => {
  process.env.ENDISK_API = "";
  assert.deepEqual(addressesOf({}), [inDefault]);
});

test("a machine without bricks needs only the cluster's secret in a folder", () => {
  const folder = join(scratch, "secret-only");
  mkdirSync(folder);
  const secret = makeSecret();
  writeSecret(folder, secret);
  const found = findCluster({ api: "10.0.0.1:3280", data: folder });
  assert.deepEqual(found, {
    addresses: ["10.0.0.1:3280"],
    secret,
    secretFolder: folder,
    brickFolders: [],
  });
});

test("a copy of the secret that --data names is the only one tried, even beside a brick", () => {
  const folder = join(scratch, "old-copy");
  mkdirSync(folder);
  const secret = makeSecret();
  writeSecret(folder, secret);
  rememberCluster(inOther, other);
  const found = findCluster({ api: inOther, data: folder });
  assert.deepEqual([found.secret, found.otherSecrets], [secret, undefined]);
  assert.equal(findCluster({ api: inOther }).secretFolder, other);
});

test("without --bricks, `endisk up` adds no bricks to a cluster that it finds", () => {
  const data = join(scratch, "single");
  mkdirSync(data);
  const given: UpCommandOptions = {
    data,
    portal: "127.0.0.1:3260",
    api: inDefault,
    memory: "320MiB",
    restart: true,
  };
  assert.equal(upPlan(given).brickCount, 3);
  makeBrick(join(data, "brick-1"), inDefault);
  assert.equal(upPlan(given).brickCount, 1);
  assert.equal(upPlan({ ...given, bricks: "2" }).brickCount, 2);
});

test("a command waits for a starting brick while its process runs, up to a timeout", async (t) => {
  const pidFile = await takePidFile(pidFileIn(other));
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const lines: string[] = [];
  const isStarting = startingBricks([other], 100_000, (line) => lines.push(line));
  const isWaitedForAt = (atMs: number) => {
    nowMs = atMs;
    return isStarting(inOther);
  };
  assert.deepEqual([await isWaitedForAt(70_000), await isWaitedForAt(80_000)], [true, true]);
  assert.deepEqual(lines, [`the brick in ${other} is still starting`]);
  assert.equal(await isStarting(inDefault), false, "another brick's address");
  assert.equal(await isWaitedForAt(100_001), false);
  pidFile.release();
  assert.equal(await isWaitedForAt(70_000), false, "its process has ended");
});
