import assert from "node:assert/strict";
import { after, test } from "node:test";
import { buildVersion } from "../../brick/build-version-io.ts";
import type { Brick } from "../../control/api/resources/cluster-resources.ts";
import { Lab, type Machine } from "./machines-io.ts";
import { previousPackage } from "./other-builds-io.ts";
import { buildPackage } from "./packages-io.ts";
import { patient, startUnderLoad } from "./upgrade-scene-io.ts";

/**
 * An upgrade from the package of an earlier commit, while a host writes and checks what it reads.
 * Each test goes on where the last one ended.
 */

const lab = await Lab.open();
after(() => lab.close());
const [a, b, c, oldPackage, newPackage] = await Promise.all([
  lab.addMachine("a", { disks: ["/srv/disk1"] }),
  lab.addMachine("b", { disks: ["/srv/disk1", "/srv/disk2"] }),
  lab.addMachine("c", { disks: ["/srv/disk1"] }),
  previousPackage(lab.folder),
  buildPackage(lab.folder),
]);
const machines = [a, b, c];
await Promise.all(machines.map((machine) => machine.install(oldPackage)));
const oldBuild = await a.sh("endisk --version");
assert.notEqual(oldBuild, buildVersion);

const assertHostWasServed = await startUnderLoad(lab, machines);

/** `endisk status` fails if it has a warning. */
const statusAsJson = "endisk status --all --json || true";
const bricks = async (): Promise<Brick[]> =>
  JSON.parse(await a.sh("endisk brick list --json")).items;
/** Each brick's machine, whether it runs the old build, and how often it has started. */
const overview = async () =>
  (await bricks()).map(({ machine, build, boot }) => {
    const age = build === undefined ? "down" : build === oldBuild ? "old" : "new";
    return `${machine} ${age} ${boot}`;
  });
const level = async (): Promise<number> => JSON.parse(await a.sh(statusAsJson)).level;
const buildCount = async (machine: Machine) =>
  Number(await machine.sh("ls /usr/lib/endisk/builds | wc -l"));

test("installing restarts nothing, and running bricks keep all files of their build", async () => {
  const ownFiles = `cd "$(readlink /proc/$(pgrep -ou endisk)/exe | sed 's,/node_modules/.*,,')"
    find . -type f | sort | xargs cat | md5sum`;
  const before = await b.sh(ownFiles);
  await a.sh("endisk snapshot create before --volume db");
  const printed = await Promise.all(machines.map((machine) => machine.install(newPackage)));
  assert.match(printed[0]!, /run: endisk upgrade/);
  assert.equal(await b.sh("endisk --version"), buildVersion);
  assert.equal(await b.sh(ownFiles), before);
  assert.deepEqual(await overview(), ["a old 1", "b old 1", "b old 1", "c old 1"]);
  await assert.rejects(a.sh("endisk upgrade --finish"), /must first restart.*exit code 5/s);
});

test("a volume with one copy is named, and keeps no machine from stopping", async () => {
  await a.sh("endisk volume create single --size 1GiB --copies 1");
  const said = await a.sh("until endisk brick can-stop 1 --whole-machine; do sleep 1; done");
  assert.match(said, /can stop: volumes with one copy may pause \(single\)/);
  await a.sh("endisk volume delete single --now");
  assert.deepEqual(await overview(), ["a old 1", "b old 1", "b old 1", "c old 1"]);
});

test("the upgrade stops at a brick that does not come back, and spares the others", async () => {
  await b.sh("printf '[/srv/disk2]\nmemory = plenty\n' >/etc/endisk/endisk.conf");
  const stopped = /the upgrade stops at b: there is no answer from brick 3.*exit code 1/s;
  await assert.rejects(c.sh("endisk upgrade --timeout 30s", patient), stopped);
  assert.deepEqual(await overview(), ["a old 1", "b new 2", "b down 1", "c old 1"]);
  await assert.rejects(c.sh("endisk upgrade"), /brick 3; nothing was restarted/);
});

test("run again, it upgrades the rest, and the old build is deleted", async () => {
  await b.sh(": >/etc/endisk/endisk.conf; systemctl start endisk-brick@srv-disk2");
  await a.sh("until endisk brick show 3 --json | grep -q installedBuild; do sleep 1; done");
  assert.deepEqual(await Promise.all(machines.map(buildCount)), [2, 1, 2]);
  const [result, advice] = (await a.sh("endisk upgrade", patient)).split("\n");
  assert.equal(result, `${buildVersion} runs on bricks 1, 2, 3, 4`);
  assert.match(advice!, /^`endisk upgrade --finish` turns its new features on/);
  assert.deepEqual(await overview(), ["a new 2", "b new 2", "b new 2", "c new 2"]);
  assert.deepEqual(await Promise.all(machines.map(buildCount)), [1, 1, 1]);
  assert.match(await a.sh("endisk upgrade"), /^no brick had to restart/);
});

test("one machine goes back to the older package", async () => {
  await b.install(oldPackage);
  assert.match(await b.sh("endisk upgrade", patient), /install the same package on every machine/);
  assert.deepEqual(await overview(), ["a new 2", "b old 3", "b old 3", "c new 2"]);
  assert.equal(await buildCount(b), 1);
});

test("the other machines go back too, one of them after a crash of the new build", async () => {
  await Promise.all([a, c].map((machine) => machine.install(oldPackage)));
  await c.cutPower();
  await c.start();
  await b.sh("until endisk brick can-stop 1 --whole-machine; do sleep 1; done", patient);
  await b.sh("endisk upgrade", patient);
  assert.deepEqual(await overview(), ["a old 3", "b old 3", "b old 3", "c old 3"]);
});

test("once the upgrade is finished, no data disk has a key", async () => {
  await Promise.all(machines.map((machine) => machine.install(newPackage)));
  await b.sh("endisk upgrade", patient);
  assert.deepEqual(await overview(), ["a new 4", "b new 4", "b new 4", "c new 4"]);
  assert.equal(await level(), 1);
  const said = await a.sh("echo y | script -qec 'endisk upgrade --finish' /dev/null");
  assert.equal(await level(), 2);
  assert.ok(said.includes(await c.sh("endisk secret recovery-key")), said);
  for (const machine of machines) {
    await machine.sh("while ls /srv/*/master.key; do sleep 1; done", patient);
    const keys = "cat /var/lib/endisk-keys/*/master.key /var/lib/endisk-keys/*/cluster.secret";
    assert.equal(await machine.sh(`${keys} >keys; grep -rlFf keys /srv || true`), "");
  }
});

test("the way back is then refused, and the bricks restart from their key folders", async () => {
  await c.install(oldPackage);
  await assert.rejects(a.sh("endisk upgrade", patient), /brick 4 cannot run .* is at level 2/);
  await c.install(newPackage);
  await a.sh("endisk brick restart 1 2 3 4", patient);
  assert.deepEqual(await overview(), ["a new 5", "b new 5", "b new 5", "c new 5"]);
});

test("the host was served throughout, and all its writes are there", async (t) => {
  await assertHostWasServed(t);
  await a.sh("endisk volume clone db copy --from before");
  for (const machine of machines) {
    assert.equal(await machine.sh("journalctl -q -t endisk -p err | grep -v plenty || true"), "");
  }
});
