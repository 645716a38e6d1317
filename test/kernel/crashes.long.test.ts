import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";
import { assertDone, buildGuest, guestOf, runGuest } from "./guest-io.ts";

/** File systems and databases of a Linux guest, while bricks and sites crash. */

const snapshotRounds = 3;
const triesMax = 10;

before(() => buildGuest());

describe("a cluster whose bricks are started again when they die", () => {
  const cluster = new RealCluster({ volumes: ["disk1:16GiB"] });
  before(() => cluster.start());
  after(() => cluster.dispose());

  test("a file system in use survives the crash of its portal's brick", async (context) => {
    const killed: number[] = [];
    const run = await runGuest({
      ...guestOf(cluster, ["brick-death"]),
      asked: ([verb, number]) => {
        assert.equal(verb, "kill");
        killed.push(Number(number));
        cluster.kill(Number(number));
      },
    });
    assertDone(context, run);
    assert.deepEqual(killed, [2]);
  });
});

describe("a database on two volumes, in use", () => {
  const cluster = new RealCluster({ volumes: ["first:4GiB", "second:4GiB"] });
  before(() => cluster.start());
  after(() => cluster.dispose());

  test("a snapshot of two volumes is consistent across both, even if a brick crashes", async (context) => {
    const failures: unknown[] = [];
    const run = await runGuest({
      ...guestOf(cluster, ["snapshots"]),
      settings: { rounds: String(snapshotRounds) },
      asked: ([verb, round]) => {
        const done = verb === "snapshot" ? copyBoth(cluster, round!) : dropCopies(cluster, round!);
        done.catch((error) => failures.push(error));
      },
    });
    assert.deepEqual(failures, []);
    assertDone(context, run);
  });
});

/** Takes a snapshot of both volumes and clones it. Every second round first kills a brick. */
async function copyBoth(cluster: RealCluster, round: string): Promise<void> {
  if (Number(round) % 2 === 0) cluster.kill(1 + (Number(round) % 3));
  const name = `round-${round}`;
  await insist(cluster, "snapshot", "create", name, "--volume", "first", "second");
  for (const volume of ["first", "second"]) {
    await insist(cluster, "volume", "clone", volume, `${volume}-${round}`, "--from", name);
  }
}

async function dropCopies(cluster: RealCluster, round: string): Promise<void> {
  for (const volume of ["first", "second"]) {
    await insist(cluster, "volume", "delete", `${volume}-${round}`, "--force", "--now");
  }
  await insist(cluster, "snapshot", "delete", `round-${round}`);
}

/** Runs an `endisk` command, and retries it while the cluster is unavailable after a crash. */
async function insist(cluster: RealCluster, ...args: string[]): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      await cluster.endisk(...args);
      return;
    } catch (error) {
      if (tries === triesMax || !/: exit 3: |try again/.test(String(error))) throw error;
    }
  }
}

describe("a database on a file system that spans two mirrored volumes", () => {
  const volumes = ["first:256MiB", "second:32MiB"];
  const sites = new RealSites({ bricks: 2, volumes, delayMs: 10, lossChance: 0.01 });
  const { bern, oslo } = sites;
  before(() => sites.start());
  after(() => sites.dispose());

  test("it opens clean at the secondary, with every commit, after its site is lost", async (context) => {
    await sites.pair();
    const mirror = ["--volume", "first", "second", "--to", "oslo", "--mode", "network-sync"];
    await bern.endisk("mirror", "create", "db", ...mirror, "--rate", "20MiB", "--strict", "--wait");
    const failures: unknown[] = [];
    const disaster = async () => {
      await bern.killAll(sites.bricks);
      await oslo.endisk("mirror", "failover", "db", "--force");
      await oslo.endisk("volume", "create", "failed-over", "--size", "1MiB");
    };
    const run = await runGuest({
      scenarios: ["mirror"],
      portals: [bern.portal(1), oslo.portal(1)],
      asked: () => void disaster().catch((error) => failures.push(error)),
    });
    assert.deepEqual(failures, []);
    assertDone(context, run);
  });
});
