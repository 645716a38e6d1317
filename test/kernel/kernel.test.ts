import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { writePrivateFile } from "../../control/api/api-secret-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { sized } from "../tiers/run-size.ts";
import { assertDone, buildGuest, guestOf, runGuest } from "./guest-io.ts";

/** The Linux kernel's initiator, in a guest, against portals of real clusters. */

const cluster = new RealCluster({
  restart: false,
  volumes: [
    `disk0:${sized({ gate: 1, release: 128 })}GiB`,
    `disk1:${sized({ gate: 1, release: 16 })}GiB`,
    "locked:1GiB",
  ],
});

before(() => Promise.all([buildGuest(), cluster.start()]));
after(() => cluster.dispose());

/** Restricts the volume "locked" to one initiator with CHAP. Returns the secrets for the guest. */
async function lockVolume(): Promise<Record<string, string>> {
  const known = "iqn.2026-11.endisk.test:known";
  const settings = { secret: "guest-secret-000", "target-secret": "disks-secret-000" };
  const files = Object.entries(settings).map(([name, secret]) => {
    const file = join(cluster.folder, name);
    writePrivateFile(file, secret);
    return file;
  });
  const account = ["--chap-user", "guest", "--secret-file", files[0]!, "--weakest", "md5"];
  const mutual = ["--mutual-user", "disks", "--mutual-secret-file", files[1]!];
  await cluster.endisk("host", "add", known, ...account, ...mutual);
  await cluster.endisk("volume", "allow", "locked", known);
  return settings;
}

test("ext4 and XFS work at three portals, CHAP protects, and multipath fails over", async (context) => {
  const done: string[] = [];
  const run = await runGuest({
    // The first scenario allows no error in the kernel's log, and the others cause some.
    ...guestOf(cluster, ["portals", "access", "multipath"]),
    settings: await lockVolume(),
    asked: ([verb, number]) => {
      done.push(verb!);
      if (verb === "kill") cluster.kill(Number(number));
      else cluster.restartBrick(Number(number));
    },
  });
  assertDone(context, run);
  assert.deepEqual(done, ["kill", "start"]);
});
