import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { hostNameOf } from "../../tools/proxmox/fencing.ts";
import { succeeds, waitFor } from "../harness/wait-io.ts";
import type { Host } from "./host-io.ts";
import { proxmoxScene } from "./proxmox-scene-io.ts";

/** The calls that Proxmox makes for each of its tasks, in its order, on two nodes. */

const { lab, nodes, machines, admin, setFacts, show } = await proxmoxScene(["a", "b"]);
const [a, b] = nodes as [Host, Host];
const links = "/dev/endisk/fast";
const facts = { online: { a: true, b: true }, owners: { 100: "a", 101: "a", 102: "a", 103: "a" } };
for (const node of nodes) await setFacts(node, facts);

const until = (what: string, node: Host, script: string) =>
  waitFor(what, () => succeeds(node.sh(script)), { limitMs: 300_000 });
const write = (disk: string, text: string) =>
  `echo ${text} | dd of=${links}/${disk} bs=4k conv=sync,nocreat oflag=direct status=none`;
const read = (disk: string) =>
  `dd if=${links}/${disk} bs=4k count=1 iflag=direct status=none | head -1`;
const lastLine = async (node: Host, script: string) => (await node.sh(script)).split("\n").at(-1);
const hostsOf = async (disk: string) => (await show(disk)).allowed.map(({ host }) => host);
const volumeList = () => admin.sh("endisk volume list");

/** Keeps the disk open as QEMU does, and counts in its first block. */
function startGuest(node: Host, disk: string): Promise<string> {
  const script = `exec 3<${links}/${disk}
    for n in $(seq 9999); do ${write(disk, "$n")}; echo $n >/run/written; sleep 2; [ ! -e /run/stop ] || exit 0; done`;
  return node.sh(
    `cat >/run/guest; rm -f /run/written /run/stop
    systemd-run --collect --unit guest -p After=endisk-proxmox.service -p TimeoutStopSec=infinity sh -e /run/guest
    until [ -s /run/written ]; do sleep 1; done`,
    script,
  );
}

/** Returns the last number that it wrote. */
function stopGuest(node: Host): Promise<string> {
  const isRunning = "systemctl -q is-active guest";
  return node.sh(
    `${isRunning}; touch /run/stop; while ${isRunning}; do sleep 1; done; cat /run/written`,
  );
}

test("a cloud-init disk appears at the path that was asked for before it existed", async () => {
  const [path] = JSON.parse(await a.sh("pve path fast vm-100-cloudinit"));
  for (const method of ["activate_volume", "volume_size_info"]) {
    await assert.rejects(a.sh(`pve ${method} fast vm-100-cloudinit`), /there is no disk/);
  }
  await a.sh(`echo name: web >/etc/pve/qemu-server/100.conf
    pve alloc_image fast 100 raw vm-100-cloudinit 4096; pve activate_volume fast vm-100-cloudinit
    test -b ${path}; seq 9999 >${path}; seq 9999 | cmp -n 48888 - ${path}`);
  await waitFor("the name", async () => (await show("vm-100-cloudinit")).guest === "100 (web)");
  await a.sh(`pve free_image fast vm-100-cloudinit; test ! -L ${path}`);
});

test("a live migration goes on with a brick down, and the volume follows the guest", async () => {
  const [disk, down] = ["vm-100-disk-0", machines[2]!];
  await a.sh(`pve alloc_image fast 100 raw - 65536; pve activate_volume fast ${disk}`);
  await startGuest(a, disk);
  await b.sh(`pve activate_volume fast ${disk}; pve deactivate_volume fast ${disk}`);
  assert.deepEqual(await hostsOf(disk), [hostNameOf("a")]);
  for (const method of ["deactivate_volume", "free_image"]) {
    await assert.rejects(a.sh(`pve ${method} fast ${disk}`), /is in use: .* has it open/);
  }

  // An emulated node is too slow for a brick. So one brick sees b's packets as its own machine's.
  await down.sh("systemctl stop 'endisk-brick@*'");
  await lab.prepare(`ip netns exec ${down.name} chroot ${lab.folder}/${down.name}/root nft '
    table ip own { chain input { type nat hook input priority 100;
      ip saddr ${b.address} snat to ${down.address}; }; }'`);
  await b.sh(`pve activate_volume fast ${disk}`);
  const written = await stopGuest(a);
  await a.sh(`pve deactivate_volume fast ${disk}`);
  assert.equal(await b.sh(read(disk)), written);
  await startGuest(b, disk);
  assert.notEqual((await show(disk)).servedBy, 3);
  await down.sh("systemctl start endisk-brick@srv-disk1");
  await waitFor("the volume follows", async () => (await show(disk)).servedBy === 3, {
    limitMs: 400_000,
  });
  assert.equal(await stopGuest(b), await b.sh(read(disk)));
});

test("a snapshot with memory is rolled back, and a leftover device is replaced", async () => {
  const [disk, state] = ["vm-100-disk-0", "vm-100-state-Before_Upgrade"];
  await b.sh(`${write(disk, "old")}
    pve alloc_image fast 100 raw ${state} 9000; pve activate_volume fast ${state}; ${write(state, "memory")}
    pve volume_snapshot fast ${disk} Before_Upgrade; pve deactivate_volume fast ${state}
    ${write(disk, "new")}`);
  const activated = `pve activate_volume fast ${disk}; echo $(${read(disk)}) $(blockdev --getsize64 ${links}/${disk})`;
  await a.sh(`pve volume_resize fast ${disk} ${96 * MiB}`);
  assert.equal(await lastLine(b, activated), `new ${96 * MiB}`);
  await a.sh(
    `pve volume_resize fast ${disk} ${128 * MiB}; pve volume_snapshot_rollback fast ${disk} Before_Upgrade`,
  );
  assert.equal(await lastLine(b, activated), `old ${128 * MiB}`);
  assert.equal(await lastLine(a, `pve activate_volume fast ${state}; ${read(state)}`), "memory");
  await a.sh(
    `pve free_image fast ${state}; pve free_image fast ${disk}; pve alloc_image fast 100 raw - 4096`,
  );
  await b.sh(`pve activate_volume fast ${disk}; head -c 4M /dev/zero | cmp - ${links}/${disk}`);
});

test("swtpm keeps a TPM's state on a disk", async () => {
  const [path] = JSON.parse(await b.sh("pve map_volume fast vm-100-disk-0"));
  const setup = `swtpm_setup --tpm2 --ecc --tpmstate file://${path} --not-overwrite`;
  assert.match(await b.sh(setup), /Successfully authored TPM state/);
  assert.match(await b.sh(setup), /Not overwriting existing state/);
  await b.sh("pve deactivate_volume fast vm-100-disk-0");
});

test("a container's disk grows while it is mounted, and is backed up from snapshots", async () => {
  const [disk, path] = ["vm-101-disk-0", `${links}/vm-101-disk-0`];
  await a.sh(`pve alloc_image fast 101 raw - 65536; pve activate_volume fast ${disk}
    mkfs.ext4 -q ${path}; mount ${path} /mnt
    pve volume_resize fast ${disk} ${256 * MiB} 0; resize2fs ${path}; fallocate -l 150M /mnt/large`);
  for (const round of ["first", "second"]) {
    await a.sh(`echo ${round} >/mnt/file
      fsfreeze -f /mnt; pve volume_snapshot fast ${disk} vzdump; fsfreeze -u /mnt; echo later >/mnt/file; sync
      pve activate_volume fast ${disk} vzdump; mount -o ro,noload ${path}@vzdump /media`);
    assert.equal(
      await a.sh(`echo $(cat /media/file) $(blockdev --getro ${path}@vzdump)`),
      `${round} 1`,
    );
    await a.sh(`umount /media; pve volume_snapshot_delete fast ${disk} vzdump`);
    assert.doesNotMatch(await volumeList(), /snap-/);
  }
  await assert.rejects(a.sh(`pve deactivate_volume fast ${disk}`), /mounted at \/mnt/);
  await a.sh(`umount /mnt; pve deactivate_volume fast ${disk}`);
});

test("a linked clone outlives its template, and no node uses the LVM in it", async () => {
  const unfiltered = `--config 'devices/global_filter=["a|.*|"]'`;
  await a.sh(`pve alloc_image fast 103 raw - 65536; pve activate_volume fast vm-103-disk-0
    vgcreate ${unfiltered} -y inner ${links}/vm-103-disk-0
    lvcreate ${unfiltered} -an -Zn -L8M inner
    pve create_base fast vm-103-disk-0; pve activate_volume fast base-103-disk-0
    pve clone_image fast base-103-disk-0 102`);
  const sum = await a.sh(`head -c 2M ${links}/base-103-disk-0 | cksum`);
  await a.sh("pve free_image fast base-103-disk-0; pve activate_volume fast vm-102-disk-0");
  assert.equal(await a.sh(`head -c 2M ${links}/vm-102-disk-0 | cksum`), sum);
  assert.doesNotMatch(await a.sh("vgchange -ay; vgs; dmsetup ls"), /inner/);
  assert.match(await a.sh(`vgs ${unfiltered}; lvmconfig devices/global_filter`), /inner.*dev\/zd/s);
});

test("nothing that a dead node has queued lands once its guest has moved", async () => {
  const disk = "vm-102-disk-0";
  await startGuest(a, disk);
  await lab.prepare("ip link set dev a down");
  await until(
    "a write is queued",
    a,
    "! grep LOGGED_IN /sys/class/iscsi_session/*/state && pidof dd",
  );
  a.setFrozen(true);
  await setFacts(b, { online: { a: false, b: true }, owners: { 102: "b" } });
  await b
    .sh(`pve activate_volume fast ${disk}; ${write(disk, "moved")}`)
    .finally(() => a.setFrozen(false));
  assert.deepEqual(await hostsOf(disk), [hostNameOf("b")]);
  await lab.prepare("ip link set dev a up");
  await until("the old guest has failed", a, "! systemctl is-active guest");
  assert.equal(await lastLine(a, `pve activate_volume fast ${disk}; ${read(disk)}`), "moved");
  assert.equal(await b.sh(read(disk)), "moved");
});

test("activation and deactivation go on after the agent is killed in them", async () => {
  const spy = `#!/bin/sh
    /usr/sbin/\${0##*/} "$@"; exit=$?
    [ -e /run/kill-at ] && echo "$*" | grep -qf /run/kill-at && rm /run/kill-at && kill -9 $PPID
    exit $exit`;
  await b.sh("cd /usr/local/sbin; cat >iscsiadm; chmod +x iscsiadm; ln iscsiadm multipath", spy);
  const killed = (method: string, step: string) =>
    b.sh(`echo '${step}' >/run/kill-at; pve ${method} fast vm-102-disk-0; test ! -e /run/kill-at`);
  for (const [down, up] of [
    ["^-f", "node.*new"],
    ["logout", "login"],
  ] as const) {
    await killed("deactivate_volume", down);
    const left = "/dev/endisk /var/lib/endisk-proxmox /var/lib/iscsi /sys/class/iscsi_session";
    assert.equal(await b.sh(`find ${left} ! -type d`), "");
    assert.ok(!(await hostsOf("vm-102-disk-0")).includes(hostNameOf("b")));
    await killed("activate_volume", up);
    assert.equal(await b.sh(read("vm-102-disk-0")), "moved");
  }
});

test("a volume that the node has attached for itself is left alone", async () => {
  const name = "fast.vm-104-disk-0";
  await b.sh("pve alloc_image fast 104 raw - 4096");
  const token = await admin.sh(`endisk volume attach-token ${name}`);
  await b.sh(`endisk attach ${name} --from ${admin.address}`, token);
  for (const method of ["free_image", "activate_volume"]) {
    await assert.rejects(b.sh(`pve ${method} fast vm-104-disk-0`), /run `endisk detach/);
  }
  assert.equal((await show("vm-104-disk-0")).connected.length, 3);
  await b.sh(`endisk detach ${name}; pve free_image fast vm-104-disk-0`);
});

test("a disk that answers no read holds up neither the agent nor its own removal", async () => {
  const [source, disk] = ["vm-105-disk-0", "vm-105-disk-1"];
  const countSessions = () => b.sh("ls /sys/class/iscsi_session | wc -l");
  await b.sh(`pve alloc_image fast 105 raw - 4096; pve activate_volume fast ${source}
    ${write(source, "kept")}`);
  const sessionCount = await countSessions();
  await admin.sh(`install -d -o endisk /srv/usb; cd /srv/usb
    endisk repository create usb --at $PWD --brick 1 --no-encrypt --recovery-file /recovery.txt
    id=$(endisk backup create fast.${source} --to usb | grep -Eom1 '[0-9a-f]{64}')
    rm -r blocks/*; endisk backup restore $id --volume fast.${disk} || [ $? = ${exitCode.unhealthy} ]`);
  await assert.rejects(b.sh(`pve activate_volume fast ${disk}`), /answers no read/);
  await b.sh(`pve volume_size_info fast ${source}; pve free_image fast ${disk}`);
  assert.equal(await countSessions(), sessionCount);
  await b.sh(`pve free_image fast ${source}`);
});

test("the agent restarts with a new build of endisk, and its disks stay", async () => {
  const mainPid = "systemctl show --value -p MainPID endisk-proxmox";
  const before = await b.sh(mainPid);
  await b.sh("dpkg-reconfigure endisk");
  assert.notEqual(await b.sh(mainPid), before);
  assert.equal(
    await lastLine(b, `pve activate_volume fast vm-102-disk-0; ${read("vm-102-disk-0")}`),
    "moved",
  );
});

test("the doctor checks the plugin, and finds a filter that LVM has lost", async () => {
  const { stdout } =
    await b.run(`test -e /etc/pve/reloaded; sed -i '/endisk-guest/d' /etc/lvm/lvm.conf
    pvesm status --storage fast; endisk doctor`);
  assert.match(stdout, /^ok .*fast:vm-102-disk-0 has 3 working paths/m);
  assert.match(stdout, /^error +LVM .*\n.*\n.*the agent runs\nok .*storage fast is active/m);
});

test("a node powers off though its guest has lost the quorum, and logs in to nothing at boot", async () => {
  await a.cutPower();
  await startGuest(b, "vm-102-disk-0");
  for (const machine of machines.slice(1)) await machine.cutPower();
  await until("the guest hangs", b, "[ $(ps -C dd -o etimes=) -gt 10 ]");
  const written = Number(await b.sh("cat /run/written"));
  await b.shutDown();
  await b.start();
  assert.equal(await b.sh("find /sys/class -name 'session*'"), "");
  const started = b.sh("pve activate_volume fast vm-102-disk-0");
  await Promise.all([started, machines[1]!.start()]);
  assert.ok([written, written + 1].includes(Number(await b.sh(read("vm-102-disk-0")))));
});
