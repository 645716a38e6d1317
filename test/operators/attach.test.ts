import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { devicePathOf } from "../../control/api/hosts/multipath-config.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { Host } from "./host-io.ts";
import { Lab } from "./machines-io.ts";
import { buildPackage } from "./packages-io.ts";

/** From bare machines to a disk of Linux's own initiator. Each test builds on those before it. */

const lab = await Lab.open();
after(() => lab.close());
const file = await buildPackage(lab.folder);
const a = await lab.addMachine("a", { disks: ["/srv/disk1", "/srv/disk2"] });
const b = await lab.addMachine("b", { disks: ["/srv/disk1"] });
const c = await lab.addMachine("c", { disks: ["/srv/disk1"] });
const machines = [a, b, c];
const host = await Host.add(lab, [file]);
after(() => host.cutPower());

const waitMsMax = 240_000;

async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + waitMsMax; !(await holds()); await sleep(1500)) {
    assert.ok(performance.now() < endMs, `waited in vain until ${what}`);
  }
}

const isTrue = async (script: string) => (await host.run(script)).exit === 0;

/** `count` is over all volumes. */
function untilPaths(count: number): Promise<void> {
  const working = "multipathd show paths raw format '%t %T' | grep -c 'active ready'";
  return until(`${count} paths work`, () => isTrue(`[ $(${working}) = ${count} ]`));
}

/** Writes numbered files, and notes on the host's own disk the last one that was synced. */
const writer = `
  n=$(cat /root/synced)
  while n=$((n + 1)); do
    seq $n $((n + 9999)) | dd of=/mnt/db/$n conv=fsync status=none
    sync /mnt/db
    echo $n >/root/next; mv /root/next /root/synced
    sleep 1
  done`;
const startWriter =
  "systemd-run --unit writer -p CPUWeight=10 -p RequiresMountsFor=/mnt/db sh -e /root/writer";
const synced = async () => Number(await host.sh("cat /root/synced"));

async function untilWritten(): Promise<void> {
  const before = await synced();
  await until("the writer goes on", async () => {
    await host.sh("systemctl is-active writer");
    return (await synced()) >= before + 2;
  });
}

async function untilMountedAndWhole(): Promise<void> {
  await until("the file system is mounted", () => isTrue("mountpoint /mnt/db"));
  await host.sh(
    "for n in $(seq $(cat /root/synced)); do seq $n $((n + 9999)) | cmp - /mnt/db/$n; done",
  );
}

async function attach(volume: string, from: string, options = ""): Promise<string> {
  const token = await a.sh(`endisk volume attach-token ${volume}`);
  return host.sh(`endisk attach ${volume} --from ${from} ${options}`, token);
}

let device = "";

test("five lines lead from three bare machines to a disk with a path to each", async () => {
  await Promise.all(machines.map((machine) => machine.install(file)));
  // This notes the arguments of every call, for the next test.
  const spy = '#!/bin/sh\necho "$@" >>/root/arguments\nexec /usr/sbin/iscsiadm "$@"\n';
  await host.sh("cat >/usr/local/sbin/iscsiadm; chmod +x /usr/local/sbin/iscsiadm", spy);

  const [input] = /endisk1-\S+/.exec(await a.sh("endisk setup /srv/disk1 /srv/disk2"))!;
  for (const machine of [b, c])
    await machine.sh("endisk setup /srv/disk1 --join 10.0.0.1", { input });
  await a.sh("endisk volume create db --size 2TiB");
  const said = await attach("db", "10.0.0.1");

  device =
    /^db is (\S+), .*3 paths.*it returns after a reboot$/m.exec(said)?.[1] ?? assert.fail(said);
  await untilPaths(3);
  assert.equal(await host.sh(`blockdev --getsize64 ${device}`), String(2 ** 41));
  const sessions = await host.sh("iscsiadm -m session");
  assert.deepEqual(sessions.match(/10\.0\.0\.\d/g)!.sort(), ["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
  // The line for /etc/fstab is the one that the command has advised.
  await host.sh("cat >>/etc/fstab", `${/^.*_netdev.*$/m.exec(said)![0]}\n`);
  await host.sh(`mkfs.ext4 -q ${device} 1G; systemctl daemon-reload; mount --mkdir /mnt/db`);
  await host.sh("echo 0 >/root/synced; cat >/root/writer", writer);
  await host.sh(startWriter);
  await untilWritten();
});

test("the host logs in by CHAP under a name of its own, and no argument has the secret", async () => {
  const { initiator, secret } = JSON.parse(await host.sh("cat /etc/endisk/attachments/db.json"));
  const { items } = JSON.parse(await a.sh("endisk host list --json"));
  assert.partialDeepStrictEqual(items, [{ name: initiator, chapUser: initiator }]);
  assert.ok(!(await host.sh("cat /etc/iscsi/initiatorname.iscsi")).includes(initiator));
  const calls = await host.sh("cat /root/arguments");
  assert.match(calls, /--login/);
  assert.ok(!calls.includes(secret));
  const files = "grep -rlf - /etc /var/lib/iscsi /var/log | xargs stat -c %a | sort -u";
  assert.equal(await host.sh(files, secret), "600");
});

test("a second attach needs no token and changes nothing; a mounted disk is not detached", async () => {
  const sessions = await host.sh("iscsiadm -m session");
  assert.match(await host.sh("endisk attach db --from 10.0.0.2"), /3 paths/);
  const { exit, stderr } = await host.run("endisk detach db");
  assert.equal(exit, exitCode.inUse);
  assert.match(stderr, /mounted at \/mnt\/db/);
  assert.equal(await host.sh("iscsiadm -m session"), sessions);
  await untilWritten();
});

test("the file system stays in use while each machine reboots in turn", async () => {
  for (const machine of machines) {
    await until(
      "the cluster is healthy",
      async () => (await a.run("endisk", ["status"])).exit === 0,
    );
    await machine.shutDown();
    await untilWritten();
    await machine.start();
    await untilPaths(3);
  }
  await untilWritten();
  assert.doesNotMatch(await host.sh("dmesg"), /I\/O error, dev dm-|EXT4-fs (?:error|warning)/);
});

test("it is there again after all were shut down at once, even if the host starts first", async () => {
  await Promise.all([host, ...machines].map((machine) => machine.shutDown()));
  await host.start();
  const journal = "journalctl -b -u endisk-attach-db";
  await until("a login has failed", () => isTrue(`${journal} | grep -q 'Could not log'`));
  await Promise.all(machines.map((machine) => machine.start()));
  await untilMountedAndWhole();
  await untilPaths(3);
});

test("a host with queued writes shuts down, and returns with a machine missing", async () => {
  await host.sh(startWriter);
  await untilWritten();
  await Promise.all(machines.map((machine) => machine.cutPower()));
  // multipathd is still busy with the dying paths when the shutdown begins.
  await until("a write waits", () =>
    isTrue("sleep 3; ps -eo stat,comm | grep -E '^D.* (dd|sync)$'"),
  );
  await host.shutDown();
  await Promise.all([a.start(), b.start(), host.start()]);
  // systemd's own timeouts would end a hang, too, but only after minutes.
  const journal = await host.sh("journalctl --boot -1 _PID=1");
  assert.match(journal, /Unmounted .*\/mnt\/db/);
  assert.doesNotMatch(journal, /(?:service|mount): .*timed out/i);
  await untilMountedAndWhole();
});

test("a dead portal does not hold up an attach, and becomes a path when it returns", async () => {
  await a.sh("endisk volume create web --size 1GiB");
  assert.match(await attach("web", "10.0.0.2"), /[12] of 3 paths/);
  await c.start();
  await untilPaths(6);
});

test("a mounted disk grows by the commands of the guide", async () => {
  await a.sh("endisk volume resize db --size 3TiB");
  await host.sh(`
    iscsiadm -m node -T iqn.2026-11.endisk:db --rescan
    multipathd resize map $(dmsetup info -c --noheadings -o name ${device})
    resize2fs ${device} 2G`);
  assert.equal(await host.sh(`blockdev --getsize64 ${device}`), String(3 * 2 ** 40));
});

test("a write that was queued when its host lost access never lands", async () => {
  const { initiator, grant } = JSON.parse(await host.sh("cat /etc/endisk/attachments/web.json"));
  const device = devicePathOf(grant.wwn);
  await a.sh(`endisk volume deny web ${initiator} --force`);
  await untilPaths(3);
  await host.sh(`systemd-run --unit late dd if=/dev/urandom of=${device} count=1 oflag=direct`);
  assert.match((await host.run("endisk detach web")).stderr, /has it open.*--discard-queued/);
  await host.sh("endisk detach web --discard-queued");
  // With the cluster secret, as on a brick's machine, no token is needed.
  const secret = await a.sh("cat /srv/disk1/cluster.secret");
  await host.sh("umask 077; mkdir /root/cluster; cat >/root/cluster/cluster.secret", secret);
  await host.sh("endisk attach web --api 10.0.0.3:3280 --data /root/cluster");
  await host.sh(`cmp -n 512 ${device} /dev/zero`);
});

test("doctor finds a blacklist that would hide the disks after a reboot", async () => {
  assert.match(await host.sh("endisk doctor --host"), /db has 3 working paths/);
  const path = "/etc/multipath/conf.d/other.conf";
  await host.sh(`cat >${path}`, 'blacklist {\n  devnode "^sd[a-z0-9]+"\n}\n');
  const { stdout } = await host.run("endisk doctor --host");
  await host.sh(`rm ${path}`);
  assert.match(stdout, /blacklist will hide db/);
});

test("detach leaves nothing on the host or in the cluster", async () => {
  await host.sh("umount /mnt/db");
  assert.match((await host.run("endisk detach db")).stderr, /fstab still names this disk/);
  await untilPaths(3);
  assert.equal(await host.sh("endisk detach web"), "web is detached");
  const folders = "/sys/class/iscsi_session /var/lib/iscsi /etc/endisk/attachments /etc/systemd";
  const left = `find ${folders} -name 'session*' -o -name '*endisk[-:][a6dw]*' -o -name '*.json'`;
  assert.equal(await host.sh(`${left}; multipath -l; grep ^/ /etc/multipath/wwids || true`), "");
  assert.equal(await a.sh("endisk host list"), "no hosts");
});

test("the host's own LVM is activated, but a guest's is not, even after a reboot", async () => {
  const [disk] = /\/dev\/[^,]+/.exec(await attach("web", "10.0.0.1"))!;
  await host.sh(`vgcreate inner ${disk}; lvcreate -an -Zn -L 8M inner; endisk detach web`);
  assert.match(await attach("web", "10.0.0.1", "--guest"), /a guest's disk/);
  await host.shutDown();
  await host.start();
  await untilPaths(3);
  await host.sh(`udevadm wait --settle ${disk}; test ! -e /run/lvm/vgs_online/inner`);
  await host.sh("endisk detach web");
  await attach("web", "10.0.0.1");
  await until("LVM is active", () => isTrue("test -e /dev/inner/lvol0"));
  await host.sh("test -e /run/lvm/vgs_online/inner; vgchange -an inner; endisk detach web");
});

test("doctor finds that iscsid has failed for lack of a name, and its remedy works", async () => {
  await host.sh("systemctl stop iscsid; rm /etc/iscsi/initiatorname.iscsi");
  await host.run("systemctl start iscsid");
  const { stdout } = await host.run("endisk doctor --host");
  await host.sh(/run: (echo .*)/.exec(stdout)?.[1] ?? assert.fail(stdout));
  assert.match(await host.sh("endisk doctor --host"), /iscsid and multipathd run/);
});

test("after a machine was replaced, doctor names the attach that moves its path", async () => {
  await attach("db", "10.0.0.1");
  await untilPaths(3);
  const d = await lab.addMachine("d", { disks: ["/srv/disk1"] });
  await d.install(file);
  const [input] = /endisk1-\S+/.exec(await a.sh("endisk join-token"))!;
  await d.sh("endisk setup /srv/disk1 --join 10.0.0.1", { input });
  await c.cutPower();
  const remove = ["brick", "remove", "4", "--lost"];
  await until("brick 4 is removed", async () => (await a.run("endisk", remove)).exit === 0);
  await untilPaths(2);
  const { stdout } = await host.run("endisk doctor --host");
  const remedy = /was removed, run here: (.*)/.exec(stdout)?.[1] ?? assert.fail(stdout);
  assert.match(await host.sh(remedy), /, 3 paths;/);
  const sessions = await host.sh("iscsiadm -m session");
  assert.deepEqual(sessions.match(/10\.0\.0\.\d/g)!.sort(), ["10.0.0.1", "10.0.0.2", "10.0.0.4"]);
});
