import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { assertDone, buildGuest, guestOf, runGuest } from "./guest-io.ts";

/** A host's ext4 outgrows the bricks that it began on. */

/** Each of the two bricks holds one of the two copies, so this is also all that they can take. */
const capacityMiB = 256;
const cluster = new RealCluster({
  bricks: 2,
  capacity: `${capacityMiB}MiB`,
  volumes: ["disk0:1GiB"],
});

before(() => Promise.all([buildGuest(), cluster.startSeparately()]));
after(() => cluster.dispose());

const tellGuest = (name: string) => cluster.callApi("POST /v1/volumes", { name, sizeBytes: MiB });

test("ext4 grows past the old capacity, once a brick is added at the warning", async (context) => {
  let warnedAtMiB: number | null = null;
  const afterFile = async (writtenMiB: number) => {
    const { problems } = (await cluster.status()).health;
    const warning = problems.find(({ code }) => code === "space_low");
    if (warning !== undefined && warnedAtMiB === null) {
      warnedAtMiB = writtenMiB;
      context.diagnostic(`after ${writtenMiB} MiB, status warns: ${warning.what}`);
      await cluster.startBrick(3);
      await cluster.waitHealthy(3);
    }
    if (writtenMiB > capacityMiB) await tellGuest("enough");
    await tellGuest(`seen-${writtenMiB}`);
  };
  const failure = new AbortController();
  const run = await runGuest({
    ...guestOf(cluster, ["growth"]),
    signal: failure.signal,
    asked: ([, written]) => void afterFile(Number(written)).catch((error) => failure.abort(error)),
  });
  assertDone(context, run);
  assert.ok(warnedAtMiB !== null && warnedAtMiB > capacityMiB / 2, `warned at ${warnedAtMiB} MiB`);
  const { space } = await cluster.status();
  assert.ok(space.usedBytes > 2 * capacityMiB * MiB, "all files have both copies");
});
