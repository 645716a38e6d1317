import assert from "node:assert/strict";
import { after, test } from "node:test";
import { releaseVersion } from "../../brick/build-version.ts";
import type { Brick } from "../../control/api/resources/cluster-resources.ts";
import { Lab, type Machine } from "./machines-io.ts";
import { nextLevel, nextStore, nextVersion } from "./next-level-edits.ts";
import { nextLevelPackage } from "./other-builds-io.ts";
import { buildPackage } from "./packages-io.ts";
import { joinCluster, patient, startUnderLoad } from "./upgrade-scene-io.ts";

/**
 * An upgrade to a build with a higher feature level and another format of the log, while a host
 * writes and checks what it reads. Each test goes on where the last one ended.
 */

const lab = await Lab.open();
after(() => lab.close());
const addMachine = (name: string) => lab.addMachine(name, { disks: ["/srv/disk1"] });
const [a, b, c, ownPackage, nextPackage] = await Promise.all([
  addMachine("a"),
  addMachine("b"),
  addMachine("c"),
  buildPackage(lab.folder),
  nextLevelPackage(lab.folder),
]);
const machines = [a, b, c];
await Promise.all(machines.map((machine) => machine.install(ownPackage)));
const assertHostWasServed = await startUnderLoad(lab, machines);

const unit = "endisk-brick@srv-disk1";
const tooOld = `knows feature levels up to ${nextLevel - 1}, and the cluster is at level ${nextLevel}`;
const until = (machine: Machine, condition: string) =>
  machine.sh(`until ${condition}; do sleep 1; done`, patient);
const untilRecovered = async () => {
  for (const number of [1, 2, 3]) await until(a, `endisk brick can-stop ${number}`);
};

async function versions() {
  const bricks: Brick[] = JSON.parse(await a.sh("endisk brick list --json")).items;
  return bricks.map(({ build }) => build?.split("+")[0]);
}

async function upgrade(some: readonly Machine[], file: string): Promise<void> {
  await Promise.all(some.map((machine) => machine.install(file)));
  await a.sh("endisk upgrade", patient);
}

/** A command that succeeds if the brick's log has a record header of this version. */
const hasRecord = (version: number) =>
  String.raw`LC_ALL=C grep -rqaP --include='segment-*' 'ENDr\x0${version}[\x01-\x04].\x00' /srv/disk1`;

/** Checks the versions on every disk, without the help of END. */
async function assertFormats(store: number, records: number[]): Promise<void> {
  for (const machine of machines) {
    const copies = "find /srv/disk1 -name 'superblock-?' -exec od -An -tu1 -j4 -N1 {} ';' | xargs";
    assert.equal(await machine.sh(copies), `${store} ${store}`);
    const found = [1, 2].map((version) => `if ${hasRecord(version)}; then echo ${version}; fi`);
    assert.equal(await machine.sh(found.join("\n")), records.join("\n"));
  }
}

/** The brick has given up with an error and no stack trace, and systemd leaves it at that. */
async function assertRefused(machine: Machine, why: string): Promise<void> {
  await until(machine, `journalctl -t endisk -p err | grep -q '${why}'`);
  await until(machine, `systemctl is-failed ${unit}`);
  assert.doesNotMatch(await machine.sh("journalctl -t endisk -o cat"), /^\s+at /m);
}

test("the level does not rise while one brick runs the older build", async () => {
  await upgrade([b, c], nextPackage);
  assert.deepEqual(await versions(), [releaseVersion, nextVersion, nextVersion]);
  for (const machine of [a, b]) {
    await assert.rejects(machine.sh("endisk upgrade --finish"), /needs brick 1 to run a build/);
  }
});

test("until the level rises, the new build writes only the old format", async () => {
  await upgrade([a], nextPackage);
  assert.deepEqual(await versions(), [nextVersion, nextVersion, nextVersion]);
  await assertFormats(nextStore - 1, [1]);
});

test("all machines go back, one of them after a crash of the new build", async () => {
  await c.install(ownPackage);
  await c.cutPower();
  await c.start();
  await untilRecovered();
  await upgrade([a, b], ownPackage);
  assert.deepEqual(await versions(), [releaseVersion, releaseVersion, releaseVersion]);
});

test("upgraded again and finished, every brick writes the new format", async () => {
  await upgrade(machines, nextPackage);
  await assertFormats(nextStore - 1, [1]);
  assert.match(await a.sh("endisk upgrade --finish"), new RegExp(`level is ${nextLevel} now`));
  for (const machine of machines) await until(machine, hasRecord(2));
  await assertFormats(nextStore, [1, 2]);
});

test("after a crash, the new build replays a log with both formats", async () => {
  await b.cutPower();
  await b.start();
  await untilRecovered();
});

test("`endisk upgrade` no longer goes back, and restarts nothing", async () => {
  await assert.rejects(upgrade([c], ownPackage), new RegExp(`brick 3 cannot run .*${tooOld}`));
  assert.match(await a.sh("endisk status --json"), /build_incompatible/);
  assert.deepEqual(await versions(), [nextVersion, nextVersion, nextVersion]);
});

test("started by hand, the older build refuses the folder, and changes no byte of it", async () => {
  await c.sh(`systemctl stop ${unit}`);
  const sums = "find /srv/disk1 -type f -exec cksum {} + | sort -k3";
  const before = await c.sh(sums, patient);
  await assert.rejects(c.sh(`systemctl start ${unit}`));
  await assertRefused(c, `it has format version ${nextStore}, .* run the build that wrote it`);
  const afterwards = await c.sh(sums, patient);
  await c.install(nextPackage);
  await c.sh(`systemctl start ${unit}`, patient);
  await untilRecovered();
  assert.equal(afterwards, before);
});

test("a new machine with the older build is told why it cannot join, and joins with the new", async () => {
  const d = await addMachine("d");
  await d.install(ownPackage);
  await assert.rejects(joinCluster(d, a), new RegExp(tooOld));
  assert.equal((await versions()).length, 3);
  await d.install(nextPackage);
  await joinCluster(d, a);
  assert.equal((await versions())[3], nextVersion);
});

test("the host was served throughout, and no brick has found damage", async (t) => {
  await assertHostWasServed(t);
  for (const machine of machines) {
    const errors = "journalctl -q -t endisk -p err | grep -v 'has format version' || true";
    assert.equal(await machine.sh(errors), "");
    assert.doesNotMatch(await machine.sh("journalctl -t endisk -o cat"), /damaged|corrupt/);
  }
});
