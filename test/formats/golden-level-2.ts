import assert from "node:assert/strict";
import { existsSync, lstatSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { before, describe, test } from "node:test";
import { blockChecksOf } from "../../brick/chunk/block-checks.ts";
import { keyOfOutboard, outboardOf } from "../../brick/chunk/outboard.ts";
import { recoveryKeysIn } from "../../brick/crypt/recovery-key.ts";
import { openRealDisk, realClock } from "../../brick/platform/linux/platform-io.ts";
import { grainBytes, KiB } from "../../brick/sizes.ts";
import { SpaceHistory } from "../../control/history/space-history.ts";
import { TrafficHistory } from "../../control/history/traffic-history.ts";
import { readKeys } from "../../tools/endisk/keys/key-folder-io.ts";
import { openSealed } from "../../tools/endisk/keys/locked-folder-io.ts";
import {
  boundClient,
  calendar,
  contentOf,
  type GoldenCluster,
  holder,
  tar,
} from "./golden-cluster-io.ts";

/** What a golden cluster has stored from feature level 2 on. */
export function checkLevel2(cluster: GoldenCluster, archive: string): void {
  describe("its files of level 2", () => checkFiles(cluster, archive));
  describe("its state of level 2", () => checkState(cluster));
}

/** A running brick would quietly replace these files, so the tests read those of the archive. */
function checkFiles(cluster: GoldenCluster, archive: string): void {
  const folders = [1, 2, 3].map((number) => cluster.at(`archived/data/brick-${number}`));
  before(() => {
    mkdirSync(cluster.at("archived"));
    tar("-xf", archive, "-C", cluster.at("archived"), "--exclude=log", "data");
  });

  test("a data folder has its keys only sealed, and the recovery key opens them", () => {
    const recoveryKeys = recoveryKeysIn(cluster.known.level2!.recoveryKey);
    for (const [at, folder] of folders.entries()) {
      assert.ok(!existsSync(join(folder, "master.key")));
      assert.ok(lstatSync(join(folder, "cluster.secret")).isSymbolicLink());
      const keys = readKeys(cluster.bern.brickFolder(at + 1));
      assert.ok(keys?.masterKey);
      assert.deepEqual(openSealed(folder, recoveryKeys), keys);
    }
  });

  test("both holders of a chunk have the block checks that this build computes", () => {
    const chunk = contentOf("flash").subarray(grainBytes, 2 * grainBytes);
    const checks = blockChecksOf(keyOfOutboard(outboardOf(chunk)), chunk);
    const files = folders.map((folder) => readFileSync(join(folder, "store/outboards")));
    assert.equal(files.filter((bytes) => bytes.includes(checks)).length, 2);
  });

  // The API shows only the last month, and the archive gets older than that.
  test("the history has a volume's traffic, and each brick's used space", async () => {
    let writtenBytes = 0;
    for (const folder of folders) {
      const disk = await openRealDisk(join(folder, "store"));
      const platform = { disk, clock: realClock, log: assert.fail } as never;
      const [traffic, space] = [new TrafficHistory(platform), new SpaceHistory(platform)];
      await Promise.all([traffic.load(), space.load()]);
      traffic.visit({ period: "hour", firstStep: 0, stepCount: Infinity }, () => (flow, sums) => {
        if (flow.name === "flash") writtenBytes += sums.writeBytes;
      });
      assert.ok(space.days.some(([, , highBytes]) => highBytes > 0));
    }
    assert.equal(writtenBytes, 2 * grainBytes + 4 * KiB);
  });
}

function checkState(cluster: GoldenCluster): void {
  const { bern } = cluster;
  const show = (name: string) => bern.callApi("GET /v1/volumes/{name}", { name });
  const assertHas = async (volume: string, text: string) =>
    assert.ok((await cluster.read(volume)).equals(contentOf(text)), volume);

  test("a host that was logged in at the kill still holds its volume", async () => {
    const { away } = (await show("held")).details!;
    assert.deepEqual(
      away.map(({ host }) => host),
      [holder.initiator],
    );
    await assert.rejects(bern.endisk("volume", "delete", "held"), /example:holder/);
    await assertHas("held", "held");
  });

  test("a fenced host stays out until it is forgotten", async () => {
    await assert.rejects(cluster.logInAsHolder("fenced"), /0204/);
    await bern.endisk("volume", "forget-host", "fenced", holder.initiator);
    await (await cluster.logInAsHolder("fenced")).logout();
    await assertHas("fenced", "fenced");
  });

  test("a volume keeps its device class and its calendar", async () => {
    const { deviceClass, details } = await show("flash");
    assert.equal(deviceClass, "ssd");
    assert.partialDeepStrictEqual(details!.schedules, [{ ...calendar, keep: { daily: 7 } }]);
    await assertHas("flash", "flash");
  });

  test("a shortened journal keeps its grace period, however long the cluster was off", async () => {
    const { windowSeconds, graceEndsAt } = (await show("logs")).details!.journal!;
    assert.equal(windowSeconds, 3600);
    assert.ok(Date.parse(graceEndsAt!) > Date.now(), graceEndsAt);
  });

  test("a group's scheduled snapshot has both of its volumes", async () => {
    const { items } = await bern.callApi("GET /v1/snapshots", { volume: "tables" });
    const [oldest] = items.toSorted((a, b) => a.takenAt.localeCompare(b.takenAt));
    assert.deepEqual(oldest!.volumes.toSorted(), ["logs", "tables"]);
    await bern.endisk("volume", "clone", "logs", "old-logs", "--from", oldest!.name);
    await assertHas("old-logs", "logs");
  });

  test("a backup's record gives its restore the three copies of the original", async () => {
    const { tripledDigest } = cluster.known.level2!;
    await cluster.placeRepository("folder");
    await bern.endisk("backup", "restore", tripledDigest, "--from", "folder", "--volume", "again");
    assert.equal((await show("again")).copies, 3);
    await assertHas("again", "tripled");
  });

  test("a token stays bound to its client, and the recovery key counts as shown", async () => {
    const bind = (client: string) =>
      bern.callApi("POST /v1/api-tokens/{name}/bind", { name: "bound", client });
    await assert.rejects(bind("c".repeat(32)), /is bound to another client/);
    await bind(boundClient);
    const { problems } = (await bern.callApi("GET /v1/overview")).health;
    const codes = problems.map(({ code }) => code);
    assert.ok(!codes.includes("recovery_key_unseen") && !codes.includes("keys_with_data"));
    assert.equal(await bern.endisk("secret", "recovery-key"), cluster.known.level2!.recoveryKey);
  });
}
