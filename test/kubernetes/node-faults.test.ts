import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { parseAddress } from "../../brick/rpc/address.ts";
import { GiB, MiB } from "../../brick/sizes.ts";
import { assertFails, capability } from "../../tools/csi/testing/csi-client-io.ts";
import { until } from "./control-plane-io.ts";
import {
  assertNothingLeft,
  awaitSocket,
  Claim,
  callsDuring,
  cluster,
  holds,
  hook,
  host,
  node,
  nodeId,
  stateFolder,
  tracesOfVolumes,
  untilListening,
  waitMsMax,
} from "./node-scene-io.ts";

/** The node plugin under kills, fences, outages and power cuts. Tests build on those before. */

const untilCondition = (claim: Claim, message: RegExp, path = claim.pathOf()) =>
  until(`the condition ${message}`, waitMsMax, async () => {
    return message.test((await claim.stats(path)).volumeCondition!.message);
  });

/** Closes one of the brick's ports to the node, until the returned function is called. */
async function block(t: TestContext, kind: "api" | "portal") {
  const { port } = parseAddress(cluster[kind](1));
  const rule = `type filter hook output priority 0; tcp dport ${port} reject with tcp reset;`;
  await host.sh("nft -f -", `table inet ${kind} { chain out { ${rule} }; }\n`);
  const open = () => host.sh(`nft destroy table inet ${kind}`);
  t.after(open);
  return open;
}

const db = await Claim.create("db", "ext4");
await db.publish();
await host.sh(`echo first >${db.pathOf()}/file; sync`);
const assertWhole = async (text: string) =>
  assert.equal(await host.sh(`echo 3 >/proc/sys/vm/drop_caches; cat ${db.pathOf()}/file`), text);

test("a write that was queued on a fenced node never lands when the node returns", async (t) => {
  const raw = await Claim.create("raw", capability("block", "SINGLE_NODE_MULTI_WRITER"));
  await raw.publish();
  // Without the API, the node cannot learn that it is fenced, and its write goes on waiting.
  const open = await block(t, "api");
  await raw.fence();
  await untilCondition(raw, /no path works/);
  await host.sh(
    `systemd-run --unit late dd if=/dev/urandom of=${raw.pathOf()} count=1 oflag=direct`,
  );
  await until("the write to wait", waitMsMax, () => holds("ps -C dd -o stat= | grep -q D"));
  await raw.asOtherHost(0, "newer");
  const oldContext = raw.publishContext;
  await raw.allow();

  const calls = await callsDuring(async () => {
    await assertFails(raw.stage(), "FAILED_PRECONDITION", /still in use/);
    await assertFails(raw.publish("b"), "FAILED_PRECONDITION", /still in use/);
  });
  assert.doesNotMatch(calls, /--login|queueing/);
  // The hung volume holds up no other, and its context leads to no other's disk.
  await db.unpublish();
  await db.publish();
  await db.expand(0);
  const foreign = { volumeId: "0".repeat(32), publishContext: db.publishContext };
  await assertFails(raw.stage(foreign), "INVALID_ARGUMENT", /another volume/);
  await host.sh("systemctl is-active late");

  // No call is needed to end the wait, because the kubelet makes none while the pod hangs.
  await open();
  await until("the write to fail", waitMsMax, () => holds("systemctl is-failed late"));
  await raw.unpublish();
  await raw.publish("b");
  // A late call for the old publication does not disturb the new one.
  await assertFails(raw.stage({ publishContext: oldContext }), "NOT_FOUND");
  await untilCondition(raw, /1 of 1/, raw.pathOf("b"));
  await raw.unpublish("b");
  await raw.unstage();
  assert.equal(await raw.asOtherHost(0), "newer");
});

/** Changes the file in memory, after `cutOff` has made sure that it cannot be written back. */
async function leaveDirty(text: string, cutOff: () => Promise<unknown>): Promise<void> {
  await host.sh(`cat ${db.pathOf()}/file; sync`);
  await cutOff();
  await host.sh(`echo ${text} | dd of=${db.pathOf()}/file conv=notrunc`);
  await db.unpublish();
}

test("the dirty pages of a fenced node never land, even if the kubelet skips staging", async (t) => {
  const open = await block(t, "api");
  await leaveDirty("stale", () => db.fence());
  await db.allow();
  await open();
  await db.publish();
  await assertWhole("first");
});

test("a fenced node unstages without its data, but one in an outage keeps them", async (t) => {
  const open = await block(t, "api");
  await leaveDirty("stale", () => db.fence());
  await open();
  await db.unstage();
  assert.equal(await holds(`grep -r ${db.publishContext.wwn} /sys/block/dm-*/dm/uuid`), false);
  await db.allow();
  await db.publish();
  await assertWhole("first");

  const opens = [await block(t, "api")];
  await leaveDirty("later", async () => opens.push(await block(t, "portal")));
  await untilCondition(db, /no path works/, db.stagingTargetPath);
  await assertFails(db.unstage(), "UNAVAILABLE", /stays mounted/);
  await opens[0]!();
  await assertFails(db.unstage(), "UNAVAILABLE", /stays mounted/);
  await opens[1]!();
  await until("unstaging", waitMsMax, () => db.unstage());
  await db.publish();
  await assertWhole("later");
});

/** Kills mkfs and the plugin once a few writes have reached the disk. */
const killInMkfs = `
  for device; do :; done
  writes() { read _ _ _ _ count _ </sys/block/\${device##*/}/stat; }
  writes; first=$count
  nice -n 19 $name "$@" &
  while writes; [ $count -lt $((first + 2)) ]; do :; done
  kill -9 $! $PPID
  exit`;

for (const format of ["ext4", "xfs"]) {
  test(`a mkfs.${format} that was killed is finished under another publication`, async (t) => {
    const claim = await Claim.create(`half-${format}`, format);
    const unhook = await hook(t, `mkfs.${format}`, killInMkfs);
    await assertFails(claim.stage(), "UNAVAILABLE");
    await unhook();
    await untilListening();
    // Nothing of it stays on this node, so the retry might as well run on another.
    await claim.unstage();
    const markerLba = (320 * 1024 - 132) * 2;
    const marker = await claim.asOtherHost(markerLba);
    assert.match(marker, /mkfs is unfinished/);
    await claim.allow();
    assert.match(await callsDuring(() => claim.publish()), /^mkfs/m);
    await host.sh(`echo kept >${claim.pathOf()}/file`);
    await claim.release();
    assert.equal(await claim.asOtherHost(markerLba), "");

    // Even a marker that returns must not cost the data.
    await claim.asOtherHost(markerLba, marker);
    await claim.allow();
    await claim.publish();
    assert.equal(await host.sh(`cat ${claim.pathOf()}/file`), "kept");
    await claim.release();
  });
}

/** Restarts the plugin under interrupt-plugin.js, until the test ends. */
async function makeInterruptible(t: TestContext): Promise<void> {
  const restart = (script: string, input?: string) =>
    host.sh(`${script}; systemctl restart plugin`, input).then(untilListening);
  await restart(
    `cat >/run/interrupt.mjs; touch /run/plan /run/steps
    set -- $(tr '\\0' ' ' </proc/$(systemctl show -P MainPID plugin)/cmdline)
    echo "PROGRAM=$1 --single-threaded --import /run/interrupt.mjs $2" >/run/plugin.env
    echo OPTIONS=--trim-every=off >>/run/plugin.env`,
    readFileSync(join(import.meta.dirname, "interrupt-plugin.js"), "utf8"),
  );
  t.after(() => restart("rm /run/plugin.env; systemctl kill -s KILL plugin"));
}

/** Patterns of the steps after which the plugin is killed, or else only its programs. */
interface Plan {
  readonly plugin?: string;
  readonly programs?: string;
}

/** Returns the steps that were interrupted during `work`. */
async function stepsDuring({ plugin, programs }: Plan, work: () => Promise<unknown>) {
  await host.sh("cat >/run/plan; : >/run/steps", [plugin, programs].join("\n"));
  let steps = "";
  try {
    await work();
  } finally {
    steps = await host.sh(": >/run/plan; rm -f /run/interrupted; cat /run/steps");
  }
  return steps.split("\n").filter((step) => step !== "");
}

/** Repeats a call for as long as it was interrupted. Any other failure is one of the test. */
async function despiteKills(call: () => Promise<unknown>): Promise<void> {
  for (;;) {
    const outcome = call();
    await outcome.catch(() => {});
    if (!(await holds(`rm /run/interrupted; ${awaitSocket}`))) return void (await outcome);
  }
}

/** All steps but those that are alike for all volumes: drafts, connecting and disconnecting. */
const ownSteps =
  "^(?!writeFileSync|rmSync|.*/iscsi/|iscsiadm|udevadm|multipath |multipathd restore|stat )";

interface Kind {
  readonly name: string;
  readonly format: string;
  readonly plan: Plan;
  /** Who makes the volume read-only: the pod, or the cluster with its grant. */
  readonly readOnlyBy?: "pod" | "grant";
  /** Whether the file system was not unmounted before. */
  readonly needsReplay?: boolean;
  /** Steps that must be among the interrupted ones, in order. */
  readonly expected: RegExp;
}

const kinds: readonly Kind[] = [
  {
    name: "ext4",
    format: "ext4",
    plan: { plugin: "." },
    expected:
      /iscsi\/\.endisk.*mkfs.ext4.*again.*bind.*stat .*resize map.*resize2fs.*rmdir.*rmSync/,
  },
  {
    name: "ext4, while only the programs die",
    format: "ext4",
    plan: { programs: ownSteps },
    expected: /mkfs.ext4.*again.*bind.*resize map.*resize2fs.*umount.*umount/,
  },
  {
    name: "XFS",
    format: "xfs",
    plan: { plugin: ownSteps, programs: "." },
    expected: /mkfs.xfs.*again.*xfs_growfs.*bind.*stat .*resize map.*xfs_growfs.*rmdir.*--logout/,
  },
  {
    name: "read-only ext4",
    format: "ext4",
    plan: { plugin: ownSteps, programs: "." },
    readOnlyBy: "grant",
    expected: /restorequeueing.*,ro -r.*bind,\S*ro .*stat .*umount.*rmdir.*umount.*--logout/,
  },
  {
    name: "read-only ext4 with a journal to replay",
    format: "ext4",
    plan: { plugin: "[.]replay|^losetup|^dmsetup|,ro -r" },
    readOnlyBy: "grant",
    needsReplay: true,
    expected: /writeFileSync.*--find.*dmsetup create.*,ro -r.*dmsetup remove.*--detach.*rmSync/,
  },
  {
    name: "block",
    format: "block",
    plan: { plugin: ownSteps, programs: "." },
    expected: /restorequeueing.*writeFile .*bind .*resize map.*umount.*unlink.*--logout/,
  },
  {
    name: "read-only block",
    format: "block",
    plan: { plugin: ownSteps, programs: "." },
    readOnlyBy: "pod",
    expected: /dmsetup create.*bind,ro.*reload.*resume.*unlink.*dmsetup remove.*--logout/,
  },
];

async function interruptEachCall(t: TestContext, kind: Kind): Promise<void> {
  const { format, plan, readOnlyBy } = kind;
  const before = await tracesOfVolumes();
  const claim = await Claim.create(kind.name.replaceAll(/\W+/g, "-"), format);
  const file = format === "block" ? claim.pathOf() : `${claim.pathOf()}/file`;
  const write = `dd if=/run/data of=${file} bs=64K`;
  const compare = `cmp -n 256K /run/data ${file}`;
  await host.sh("head -c 256K /dev/urandom >/run/data");
  const isNew = format !== "block" && readOnlyBy === undefined;
  if (readOnlyBy !== undefined) {
    await claim.publish();
    await host.sh(write);
    if (kind.needsReplay) await host.sh(`xfs_io -x -c fsync -c "shutdown -f" ${file}`);
    await claim.release();
  }
  if (readOnlyBy === "grant") {
    await claim.fence();
    claim.volumeCapability = capability(format, "MULTI_NODE_READER_ONLY");
    await claim.allow();
  }

  const steps: string[] = [];
  const interrupt = async (call: () => Promise<unknown>) => {
    steps.push(...(await stepsDuring(plan, () => despiteKills(call))));
  };
  const assertSize = async (bytes: number) => {
    const { usage, volumeCondition } = await claim.stats();
    assert.deepEqual(volumeCondition, { abnormal: false, message: "1 of 1 paths work" });
    assert.ok(usage[0]!.total > 0.75 * bytes && usage[0]!.total <= bytes, `${usage[0]!.total}`);
  };
  const calls = await callsDuring(async () => {
    await interrupt(() => claim.stage());
    await interrupt(() => claim.publish("a", { readonly: readOnlyBy === "pod" }));
    assert.equal(await holds(write), readOnlyBy === undefined);
    await interrupt(() => assertSize(320 * MiB));
    await claim.resize(GiB);
    if (readOnlyBy === "grant") await assertFails(claim.expand(GiB), "FAILED_PRECONDITION");
    else {
      await interrupt(() => claim.expand(GiB));
      await assertSize(GiB);
      if (format === "block") await host.sh(`[ $(blockdev --getsize64 ${file}) = ${GiB} ]`);
    }
    await host.sh(`${compare}; [ $(grep -c ' ${claim.pathOf()} ' /proc/1/mountinfo) = 1 ]`);
    await interrupt(() => claim.unpublish());
    await interrupt(() => claim.unstage());
  });
  const killCount = steps.filter((step) => plan.plugin && step.match(plan.plugin)).length;
  t.diagnostic(
    `${steps.length} steps, ${killCount} with a kill of the plugin:\n${steps.join("\n")}`,
  );
  assert.match(steps.join(" "), kind.expected);
  assert.equal(calls.match(/^mkfs/gm)?.length ?? 0, isNew ? 1 : 0);
  assert.equal(await tracesOfVolumes(), before);
  assert.equal(await holds(`test -e ${claim.pathOf()}`), false);

  await claim.publish();
  await host.sh(compare);
  await claim.release();
}

test("every call is completed after an interruption at each of its steps", async (t) => {
  const text = await host.sh(`cat ${db.pathOf()}/file`);
  await makeInterruptible(t);
  for (const kind of kinds) await t.test(kind.name, (t) => interruptEachCall(t, kind));

  await t.test(
    "a staging that is killed and given up leaves no draft with the secret",
    async () => {
      const before = await tracesOfVolumes();
      const claim = await Claim.create("given-up", "block");
      for (const draft of ["^writeFileSync .*/volumes/", "^writeFileSync .*/iscsi/"]) {
        await stepsDuring({ plugin: draft }, () => assertFails(claim.stage(), "UNAVAILABLE"));
        await untilListening();
        await claim.unstage();
        assert.equal(await tracesOfVolumes(), before);
      }
    },
  );
  // Another volume was in use all the while.
  await assertWhole(text);
  assert.equal((await node.NodeGetInfo({})).nodeId, nodeId);
});

test("a volume whose record was lost is not called unstaged, and is staged again", async () => {
  await db.unpublish();
  await host.sh(`rm ${stateFolder}/volumes/*`);
  await assertFails(db.unstage(), "FAILED_PRECONDITION", /left alone/);
  // This is what a kill in the middle of iscsiadm leaves.
  await host.sh("ln /run/lock/iscsi/lock /run/lock/iscsi/lock.write");
  await db.publish();
  await assertWhole("later");
});

/** Makes brick 2 unreachable for the node, until the returned function is called. */
async function cutOffBrick2(t: TestContext) {
  const rule = "type filter hook output priority 0; ip daddr 10.0.0.2 reject;";
  await host.sh("nft -f -", `table inet brick { chain out { ${rule} }; }\n`);
  const open = () => host.sh("nft destroy table inet brick");
  t.after(open);
  return open;
}

test("a path that was down at staging is added later", async (t) => {
  await db.release();
  await cluster.startBrick(2);
  await cluster.waitHealthy(2);
  await cluster.startBrick(3);
  await cluster.waitHealthy(3);
  const open = await cutOffBrick2(t);
  await db.publish();
  await untilCondition(db, /2 of 3/);
  await open();
  await untilCondition(db, /3 of 3/);
});

test("a volume grows while a path is down, and a replaced brick is followed", async (t) => {
  await cutOffBrick2(t);
  await untilCondition(db, /2 of 3/);
  await db.resize(2 * GiB);
  assert.deepEqual(await db.expand(2 * GiB), { capacityBytes: 2 * GiB });
  assert.ok((await db.stats()).usage[0]!.total > 1.8 * GiB);
  await cluster.startBrick(4);
  await cluster.waitHealthy(4);
  await cluster.callApi("POST /v1/bricks/{number}/drain", { number: 2 });
  await untilCondition(db, /3 of 3/);
  await until("the old record to go", waitMsMax, () =>
    holds("! iscsiadm -m node | grep -F 10.0.0.2"),
  );
  await assertWhole("later");
});

test("after a power cut, a volume is staged again, and a revoked one is removed", async () => {
  const forgotten = await Claim.create("forgotten", "block");
  await forgotten.publish();
  await host.sh(`echo final >${db.pathOf()}/file; sync`);
  await host.cutPower();
  await forgotten.fence();
  await host.start();
  await untilListening();
  // The client learns only now that its connection is gone.
  assert.equal((await until("the plugin", waitMsMax, () => node.NodeGetInfo({}))).nodeId, nodeId);
  await assertFails(db.stats(), "NOT_FOUND");
  await db.stage();
  await db.publish();
  await assertWhole("final");
  await db.release();
  await until("the revoked volume to go", waitMsMax, () => assertNothingLeft().then(() => true));
});
