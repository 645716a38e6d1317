import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB, MiB } from "../../brick/sizes.ts";
import { registrationService } from "../../tools/csi/node/registration-io.ts";
import { assertFails, capability, csiClient } from "../../tools/csi/testing/csi-client-io.ts";
import { until } from "./control-plane-io.ts";
import {
  assertNothingLeft,
  Claim,
  callsDuring,
  controller,
  holds,
  hook,
  host,
  kubeletFolder,
  node,
  nodeId,
  ports,
  registrationSocket,
  stateFolder,
  waitMsMax,
} from "./node-scene-io.ts";

/** The Node service, by the sentences of the specification. Each test builds on those before. */

const mountsAt = (path: string) =>
  host.sh(`grep ' ${path} ' /proc/1/mountinfo | cut -d' ' -f6- || true`);
const totalBytesOf = async (claim: Claim) => (await claim.stats()).usage[0]!.total;

const shared = capability("ext4", "SINGLE_NODE_MULTI_WRITER");
const mountFlags = ["noatime,nosuid", "commit=7"];
const db = await Claim.create("db", { ...shared, mount: { fsType: "", mountFlags } });
const logs = await Claim.create("logs", capability("xfs", "SINGLE_NODE_SINGLE_WRITER"));
const raw = await Claim.create("raw", capability("block", "MULTI_NODE_MULTI_WRITER"));

test("the plugin names its capabilities, and registers anew if that fails or is undone", async (t) => {
  const { capabilities } = await node.NodeGetCapabilities({});
  assert.equal(
    capabilities.map(({ rpc }) => rpc!.type).join(" "),
    "STAGE_UNSTAGE_VOLUME GET_VOLUME_STATS EXPAND_VOLUME VOLUME_CONDITION SINGLE_NODE_MULTI_WRITER",
  );
  assert.match(nodeId, /^node-1:/);
  const kubelet = csiClient(registrationService, `${host.address}:${ports.registration}`);
  t.after(kubelet.close);
  assert.deepEqual(await kubelet.GetInfo({}), {
    type: "CSIPlugin",
    name: "csi.endisk.io",
    endpoint: `${stateFolder}/csi.sock`,
    supportedVersions: ["1.0.0"],
  });
  await host.sh(`ln ${registrationSocket} /var/lib/first`);
  await kubelet.NotifyRegistrationStatus({ error: "the API server is away" });
  const isNew = `[ -S ${registrationSocket} ] && ! [ ${registrationSocket} -ef /var/lib/first ]`;
  await until("a new socket", waitMsMax, () => holds(isNew));
  await host.sh(`rm ${registrationSocket}`);
  await until("another socket", waitMsMax, () => holds(isNew));
  assert.equal((await kubelet.GetInfo({})).type, "CSIPlugin");
});

test("bad requests get the code that the specification names, and run no program", async () => {
  const link = `${kubeletFolder}/link`;
  await host.sh(`ln -s /etc ${link}`);
  const calls = await callsDuring(async () => {
    const paths = ["", "relative", "/etc", `${kubeletFolder}/../x`, `${kubeletFolder}/\0`];
    for (const path of [...paths, `${link}/x`, `${kubeletFolder}/${"x".repeat(4096)}`]) {
      const request = { volumeId: db.volumeId, stagingTargetPath: path, targetPath: path };
      await assertFails(db.stage(request), "INVALID_ARGUMENT", /staging_target_path/);
      await assertFails(db.publish("a", { targetPath: path }), "INVALID_ARGUMENT", /target_path/);
      await assertFails(node.NodeUnstageVolume(request), "INVALID_ARGUMENT");
      await assertFails(node.NodeUnpublishVolume(request), "INVALID_ARGUMENT");
    }
    for (const call of [
      ...[node.NodeStageVolume, node.NodePublishVolume, node.NodeGetVolumeStats],
      ...[node.NodeUnstageVolume, node.NodeUnpublishVolume, node.NodeExpandVolume],
    ]) {
      const request = { ...db, targetPath: db.pathOf(), volumePath: db.pathOf() };
      await assertFails(call({ ...request, volumeId: "" }), "INVALID_ARGUMENT", /volume_id/);
      await assertFails(call({ ...request, volumeId: "../node.key" }), "NOT_FOUND");
    }
    const bind = { ...shared, mount: { mountFlags: ["noatime,bind"] } };
    for (const [changes, code] of [
      [{ volumeCapability: undefined }, "INVALID_ARGUMENT"],
      [{ volumeCapability: bind }, "INVALID_ARGUMENT"],
      [{ volumeCapability: { ...shared, mount: { mountFlags: ['x-a="'] } } }, "INVALID_ARGUMENT"],
      [{ publishContext: {} }, "INVALID_ARGUMENT"],
      [{ volumeCapability: capability("ntfs") }, "FAILED_PRECONDITION"],
      [{ volumeCapability: capability("ext4", "MULTI_NODE_MULTI_WRITER") }, "FAILED_PRECONDITION"],
    ] as const) {
      await assertFails(db.stage(changes), code);
      await assertFails(db.publish("a", changes), code);
    }
    await assertFails(db.publish("a", { stagingTargetPath: "" }), "FAILED_PRECONDITION");
    await assertFails(db.publish("a", { targetPath: db.stagingTargetPath }), "INVALID_ARGUMENT");
    await assertFails(db.stats(""), "INVALID_ARGUMENT");
    await assertFails(db.expand(0, ""), "INVALID_ARGUMENT");
    await assertFails(db.stats(), "NOT_FOUND");
    await assertFails(db.expand(0), "NOT_FOUND");
    // Nothing is staged or published, so these must succeed.
    await db.release();
  });
  assert.equal(calls, "");
  await assertFails(db.stage({ volumeId: "0".repeat(32) }), "NOT_FOUND");
  await assertFails(db.stage({ publishContext: logs.publishContext }), "NOT_FOUND");
});

test("a host without multipath-tools is told what to install", async (t) => {
  await hook(t, "multipathd", "exit 127");
  await assertFails(db.stage(), "FAILED_PRECONDITION", /node-1.*apt install multipath-tools/);
});

test("three volumes are staged at once, and a second call for one of them is ABORTED", async () => {
  const outcomes = await Promise.allSettled([db, db, logs, raw].map((claim) => claim.stage()));
  const failures = outcomes.flatMap((outcome) => ("reason" in outcome ? [outcome.reason] : []));
  assert.deepEqual(
    failures.map(({ code }) => code),
    ["ABORTED"],
    String(failures),
  );
  assert.match(await mountsAt(db.stagingTargetPath), /^rw,nosuid,noatime .* ext4 .*commit=7/);
  assert.match(await mountsAt(db.stagingTargetPath), /errors=remount-ro/);
  assert.match(await mountsAt(logs.stagingTargetPath), / xfs .*nouuid/);
});

test("a repeated call succeeds and does nothing, and one with other values is refused", async () => {
  for (const claim of [db, logs, raw]) await claim.publish();
  await host.sh(`echo db >${db.pathOf()}/file; echo logs >${logs.pathOf()}/file; sync`);
  const calls = await callsDuring(async () => {
    for (const claim of [db, logs, raw]) {
      await claim.stage();
      await claim.publish();
      await assertFails(claim.publish("a", { readonly: true }), "ALREADY_EXISTS");
      const other = { volumeCapability: capability(claim === raw ? "ext4" : "block") };
      await assertFails(claim.stage(other), "ALREADY_EXISTS");
      await assertFails(claim.publish("a", other), "ALREADY_EXISTS");
      await assertFails(claim.publish("b", other), "FAILED_PRECONDITION");
      const elsewhere = { stagingTargetPath: `${kubeletFolder}/staging/other` };
      await assertFails(claim.stage(elsewhere), "FAILED_PRECONDITION");
      await node.NodeUnstageVolume({ ...claim, ...elsewhere });
      await assertFails(claim.unstage(), "FAILED_PRECONDITION", /still in use/);
    }
    await assertFails(logs.publish("b"), "FAILED_PRECONDITION", /allows one pod/);
  });
  assert.equal(calls, "");
});

test("a call for one volume never touches the mount of another", async () => {
  for (const [claim, other] of [
    [db, logs],
    [raw, db],
    [db, raw],
  ] as const) {
    const targetPath = other.pathOf();
    await assertFails(claim.publish("a", { targetPath }), "FAILED_PRECONDITION", /left alone/);
    await assertFails(node.NodeUnpublishVolume({ ...claim, targetPath }), "FAILED_PRECONDITION");
    await assertFails(claim.stats(targetPath), "NOT_FOUND");
    await assertFails(claim.expand(0, targetPath), "NOT_FOUND");
  }
  assert.equal(await host.sh(`cat ${db.pathOf()}/file ${logs.pathOf()}/file`), "db\nlogs");
});

test("a second pod may be read-only, on a file system and on a device", async () => {
  for (const claim of [db, raw, db, raw]) await claim.publish("b", { readonly: true });
  assert.match(await mountsAt(db.pathOf("b")), /^ro,nosuid,noatime [^\n]*$/);
  assert.equal(await holds(`touch ${db.pathOf("b")}/new`), false);
  const write = (text: string, pod: string) =>
    holds(`echo ${text} | dd of=${raw.pathOf(pod)} conv=sync oflag=direct`);
  assert.deepEqual([await write("first", "a"), await write("second", "b")], [true, false]);
  assert.equal(await host.sh(`head -c 5 ${raw.pathOf("b")}`), "first");
});

test("statistics give bytes, inodes and the condition", async () => {
  await host.sh(`fallocate -l 64M ${db.pathOf()}/large`);
  const { usage, volumeCondition } = await db.stats();
  const df = await host.sh(`df -B1 --output=size,used,avail,itotal,iused,iavail ${db.pathOf()}`);
  const figures = usage.flatMap(({ total, used, available }) => [total, used, available]);
  assert.deepEqual(figures, df.match(/\b\d+\b(?!B)/g)!.map(Number));
  assert.deepEqual([usage[0]!.unit, usage[1]!.unit], ["BYTES", "INODES"]);
  assert.deepEqual(volumeCondition, { abnormal: false, message: "1 of 1 paths work" });
  assert.deepEqual((await db.stats(db.stagingTargetPath)).usage, usage);
  assert.equal(await totalBytesOf(raw), 320 * MiB);
});

test("volumes grow while they are in use, but not beyond what the controller gave", async () => {
  await assertFails(db.expand(GiB), "OUT_OF_RANGE");
  for (const claim of [db, logs, raw]) {
    await claim.resize(GiB);
    assert.deepEqual(await claim.expand(GiB), { capacityBytes: GiB });
    assert.ok((await totalBytesOf(claim)) > 0.9 * GiB, claim.name);
  }
  assert.deepEqual(await logs.expand(MiB, logs.stagingTargetPath), { capacityBytes: GiB });
  assert.equal(await host.sh(`blockdev --getsize64 ${raw.pathOf("b")}`), String(GiB));
});

/** The next program waits, until the test writes to the pipe. */
const holdOneProgram = "[ ! -p /run/hold ] || { mv /run/hold /run/held; read _ </run/held; }";

test("each call is made beside every other, and again; only a second change is ABORTED", async (t) => {
  const claim = await Claim.create("busy", "ext4");
  const changes = {
    stage: () => claim.stage(),
    publish: () => claim.publish(),
    expand: () => claim.expand(0),
    unpublish: () => claim.unpublish(),
    unstage: () => claim.unstage(),
  };
  const ask = () => Promise.all([node.NodeGetInfo({}), node.NodeGetCapabilities({}), raw.stats()]);
  const answers = await ask();
  const { stage, publish, ...later } = changes;
  const stats = () => totalBytesOf(claim);
  await hook(t, "", holdOneProgram);
  for (const [name, call] of Object.entries({ stage, publish, stats, ...later })) {
    await host.sh("rm -f /run/held; mkfifo /run/hold");
    const running = call();
    await until(`a program of ${name}`, waitMsMax, () => holds("test -p /run/held"));
    // Statistics that hang hold up no change.
    if (name === "stats") await changes.expand();
    else for (const change of Object.values(changes)) await assertFails(change(), "ABORTED");
    if (name === "stats" || name === "expand") assert.ok((await stats()) > 0);
    assert.deepEqual(await Promise.all([ask(), ask()]), [answers, answers]);
    await db.expand(GiB);
    await host.sh("echo >/run/held");
    const reply = await running;
    const programs = await callsDuring(async () => assert.deepEqual(await call(), reply, name));
    if (name !== "stats" && name !== "expand") assert.equal(programs, "", name);
  }
});

const cloneOf = ({ volumeId }: Claim, requiredBytes = GiB) => ({
  volumeContentSource: { volume: { volumeId } },
  capacityRange: { requiredBytes },
});

test("a larger clone is mounted beside its source and grows; a broken one is abnormal", async () => {
  for (const [source, format, damage] of [
    [logs, "xfs", "xfs_io -x -c shutdown $path"],
    [db, "ext4", "echo test >/sys/fs/ext4/$(basename $device)/trigger_fs_error; sync"],
  ] as const) {
    const clone = await Claim.create(`larger-${format}`, format, cloneOf(source, 2 * GiB));
    // Without NodeStageVolume, as after an unstaging that has failed.
    await clone.publish();
    await host.sh(`cmp ${clone.pathOf()}/file ${source.pathOf()}/file`);
    assert.ok((await totalBytesOf(clone)) > 1.8 * GiB);
    const device = "$(realpath $(findmnt -no SOURCE $path))";
    await host.sh(`path=${clone.pathOf()}; device=${device}; ${damage}`);
    assert.equal((await clone.stats()).volumeCondition!.abnormal, true, format);
    await clone.release();
  }
});

test("a read-only grant is mounted read-only", async () => {
  const reader = capability("ext4", "MULTI_NODE_READER_ONLY");
  await db.unpublish("b");
  await db.release();
  await db.fence();
  db.volumeCapability = reader;
  await db.allow();
  await db.stage();
  await db.publish();
  assert.match(await mountsAt(db.pathOf()), /^ro,/);
  assert.equal(await host.sh(`cat ${db.pathOf()}/file`), "db");
  assert.equal((await db.stats()).volumeCondition!.abnormal, false);
  await assertFails(db.expand(GiB), "FAILED_PRECONDITION", /read-only/);
  await db.release();
});

test("only a disk that was never written is formatted", async (t) => {
  const calls = await callsDuring(async () => {
    // One sector, where blkid does not look, and beyond the first answer to GET LBA STATUS.
    const size = { capacityRange: { requiredBytes: 9 * GiB } };
    const used = await Claim.create("used", "ext4", size);
    await used.asOtherHost((8.5 * GiB) / 512, "precious");
    await used.allow();
    await assertFails(used.stage(), "FAILED_PRECONDITION", /holds data, but no known file system/);
    await used.unstage();

    const other = await Claim.create("other", "ext4", cloneOf(logs));
    await assertFails(other.stage(), "FAILED_PRECONDITION", /holds xfs, not ext4/);
    // This is what blkid says after a read error.
    await hook(t, "blkid", "exit 2");
    await assertFails(other.stage(), "FAILED_PRECONDITION", /holds data/);
    await hook(t, "sg_get_lba_status", "exit 15");
    await assertFails(other.stage(), "UNAVAILABLE", /cannot tell/);
    await host.sh("rm /run/hook-*");
    await other.unstage();

    const empty = await Claim.create("empty", capability("ext4", "SINGLE_NODE_READER_ONLY"));
    await assertFails(empty.stage(), "FAILED_PRECONDITION", /empty and read-only/);
    await empty.unstage();
    await empty.fence();
    await controller.DeleteVolume(empty);
    await assertFails(empty.stage(), "NOT_FOUND");
  });
  assert.doesNotMatch(calls, /^(?:mkfs|mount|dd of=)/m);
});

test("unpublishing deletes its mount point, but no file, and follows no link", async () => {
  await logs.unpublish();
  assert.equal(await holds(`test -e ${logs.pathOf()}`), false);
  await host.sh(`ln -s /etc ${logs.pathOf()}`);
  await assertFails(logs.publish(), "INVALID_ARGUMENT");
  await host.sh(`rm ${logs.pathOf()}; mkdir ${logs.pathOf()}; echo kept >${logs.pathOf()}/stray`);
  await assertFails(logs.unpublish(), "FAILED_PRECONDITION", /left alone/);
  await host.sh(`rm ${logs.pathOf()}/stray`);
  const long = ` ${"long".repeat(50)}`;
  await logs.publish(long);
  assert.equal(await host.sh(`cat '${logs.pathOf(long)}/file'`), "logs");
  await logs.unpublish(long);
});

test("the secret is in no argument, log or readable file, and memory stays small", async (t) => {
  const { secret } = JSON.parse(await host.sh(`cat ${stateFolder}/volumes/${raw.volumeId}.json`));
  const files = `grep -rlFf - /run/calls /var/log /var/lib/iscsi ${stateFolder} | xargs stat -c %a`;
  assert.equal(await host.sh(`${files} | sort -u`, secret), "600");
  const status = await host.sh("cat /proc/$(systemctl show -P MainPID plugin)/status");
  const peakMiB = Number(/VmHWM:\s*(\d+)/.exec(status)![1]) / 1024;
  t.diagnostic(`the plugin's resident memory peaked at ${Math.round(peakMiB)} MiB`);
  assert.ok(peakMiB < 150);
});

test("a device that is open is not unstaged, and at last nothing is left", async () => {
  await host.sh(`systemd-run --unit holder -p Type=exec -p StandardInput=file:${raw.pathOf()} \
    -p StandardOutput=null sleep 999`);
  await raw.unpublish("b");
  await assertFails(raw.unpublish(), "FAILED_PRECONDITION", /busy/);
  await host.sh(`umount --lazy ${raw.pathOf()}`);
  await raw.unpublish();
  await assertFails(raw.unstage(), "FAILED_PRECONDITION", /has it open/);
  await host.sh("systemctl stop holder");
  for (const claim of [raw, logs, raw, logs]) await claim.release();
  await assertNothingLeft();
  assert.equal(await host.sh(`ls ${kubeletFolder}/pods`), "");
});
