import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { openAuthority } from "../../iscsi/login/open-authority.ts";
import { startPortal } from "../../iscsi/portal.ts";
import { TestAuthority } from "../../iscsi/testing/authority.ts";
import { MemoryVolume, memoryDirectory } from "../../iscsi/testing/memory-volume.ts";
import { Initiator } from "../harness/load/initiator-io.ts";
import { sized } from "../tiers/run-size.ts";
import { shortForms } from "./conformance-examiner.ts";

/** Common initiators against the target. Tests are skipped if a program is not installed. */

const run = promisify(execFile);
const target = "iqn.2026-11.endisk:disk";
/** Enough for a loaded machine: each program takes about a second. */
const limitMs = 60_000;

function missing(tool: string): string | false {
  try {
    execFileSync("which", [tool], { stdio: "ignore" });
    return false;
  } catch {
    return `${tool} is not installed`;
  }
}

async function openDisk(
  context: TestContext,
  volume = new MemoryVolume("disk", 64 << 20),
  log = (_line: string) => {},
) {
  const portals: { address: string; tag: number }[] = [];
  const directory = memoryDirectory([volume], portals);
  const portal = await startPortal({
    listen: "127.0.0.1:0",
    announce: "127.0.0.1:0",
    tag: 1,
    directory,
    authority: openAuthority(directory),
    log,
  });
  portals.push({ address: portal.address, tag: 1 });
  context.after(() => portal.close());
  return `iscsi://${portal.address}`;
}

test("iscsi-ls finds the target and its disk", { skip: missing("iscsi-ls") }, async (context) => {
  const portal = await openDisk(context);
  const { stdout } = await run("iscsi-ls", ["-s", portal], { timeout: limitMs });
  assert.match(stdout, /Target:iqn\.2026-11\.endisk:disk Portal:127\.0\.0\.1:\d+,1/);
  assert.match(stdout, /Lun:0 +Type:DIRECT_ACCESS/);
});

const needsRoot =
  process.getuid!() === 0 ? missing("iscsi-inq") : "only root can play another user";

test("another local user does not get in", { skip: needsRoot }, async (context) => {
  const lines: string[] = [];
  const url = `${await openDisk(context, undefined, (line) => lines.push(line))}/${target}/0`;
  await run("iscsi-inq", [url], { timeout: limitMs });
  const nobody = { uid: 65534, cwd: "/", timeout: limitMs };
  await assert.rejects(run("iscsi-inq", [url], nobody), /Authorization failure/i);
  assert.match(lines.join("\n"), /refused: .* local users other than root/);
});

test("discovery reports the address that the initiator connected to, IPv4 or IPv6", async (context) => {
  const directory = memoryDirectory([new MemoryVolume("disk", 64 << 20)]);
  const portal = await startPortal({
    listen: "[::]:0",
    announce: "[::]:3260",
    tag: 1,
    directory,
    authority: openAuthority(directory),
    log: () => {},
  });
  context.after(() => portal.close());
  const port = portal.address.split(":").at(-1);
  for (const host of ["127.0.0.1", "127.0.0.2", "::1"]) {
    const initiator = await Initiator.connect({ host, port: Number(port), target: null });
    const shown = host.includes(":") ? `[${host}]` : host;
    assert.deepEqual(await initiator.sendTargets(), [{ target, addresses: [`${shown}:3260,1`] }]);
    initiator.destroy();
  }
});

test("QEMU waits for an unavailable volume", { skip: missing("qemu-io") }, async (context) => {
  const volume = new MemoryVolume("disk", 64 << 20);
  const unavailable = { ok: false, fault: { code: "unavailable", reason: "test" } } as const;
  // QEMU itself would give up after eight attempts.
  const write = context.mock.method(volume, "write", async () => unavailable, { times: 10 });
  const url = `${await openDisk(context, volume)}/${target}/0`;
  const args = ["-f", "raw", "-c", "write -P 7 0 1M", "-c", "read -P 7 0 1M", url];
  const { stdout, stderr } = await run("qemu-io", args, { timeout: limitMs });
  assert.doesNotMatch(stdout + stderr, /busy|fail|error/i);
  assert.equal(write.mock.callCount(), 10);
});

test("qemu-io reads what it wrote and discarded", { skip: missing("qemu-io") }, async (context) => {
  const url = `${await openDisk(context)}/${target}/0`;
  const commands = [
    "write -P 0xab 0 1M",
    "write -P 0xcd 1001472 3M",
    "read -P 0xab 0 1000000",
    "read -P 0xcd 1001472 3M",
    "discard 64k 128k",
    "read -P 0 64k 128k",
    "write -z 200k 8k",
    "read -P 0 200k 8k",
    "flush",
  ];
  const given = commands.flatMap((command) => ["-c", command]);
  const { stdout } = await run("qemu-io", ["-f", "raw", ...given, url], { timeout: limitMs });
  assert.doesNotMatch(stdout, /failed|error/i);
  assert.equal(stdout.match(/^(read|wrote|discard) /gm)?.length, commands.length - 1);
});

test("iscsi-inq logs in with one-way and mutual CHAP, but not with wrong credentials", {
  skip: missing("iscsi-inq"),
}, async (context) => {
  const directory = memoryDirectory([new MemoryVolume("disk", 64 << 20)]);
  const authority = new TestAuthority(directory);
  const secret = Buffer.from("sixteen-bytes-ok");
  const mutual = { user: "the-target", secret: Buffer.from("another-sixteen!") };
  const account = { user: "alice", secret, algorithms: [8, 7, 6, 5], mutual };
  authority.proofOfOthers = { method: "chap", account };
  const options = { listen: "127.0.0.1:0", announce: "127.0.0.1:0", tag: 1, log: () => {} };
  const portal = await startPortal({ ...options, directory, authority });
  context.after(() => portal.close());
  const inquire = (user: string, query = "") => {
    return run("iscsi-inq", [`iscsi://${user}${portal.address}/${target}/0${query}`], {
      timeout: limitMs,
    });
  };
  const right = "alice%sixteen-bytes-ok@";
  const proof = "?target_user=the-target&target_password=another-sixteen!";
  for (const query of ["", proof]) {
    const { stdout } = await inquire(right, query);
    assert.match(stdout, /Peripheral Qualifier:CONNECTED/);
  }
  for (const user of ["", "alice%sixteen-bytes-no@", "bob%sixteen-bytes-ok@"]) {
    await assert.rejects(inquire(user), /Authentication failure/);
  }
});

/** The test groups of libiscsi's conformance suite whose commands the target supports. */
const families = [
  "Inquiry",
  "Mandatory",
  "ModeSense6",
  "Prefetch10",
  "Prefetch16",
  "Read6",
  "Read10",
  "Read12",
  "Read16",
  "ReadCapacity10",
  "ReadCapacity16",
  "ReportSupportedOpcodes",
  "TestUnitReady",
  "Unmap",
  "Verify10",
  "Verify12",
  "Verify16",
  "Write10",
  "Write12",
  "Write16",
  "WriteSame10",
  "WriteSame16",
  "WriteVerify10",
  "WriteVerify12",
  "WriteVerify16",
  "iSCSIcmdsn",
  "iSCSIdatasn",
  "iSCSIResiduals",
];

for (const family of sized({ gate: shortForms, release: families })) {
  const skip = missing("iscsi-test-cu");
  test(`iscsi-test-cu ${family}`, { skip }, async (context) => {
    const url = `${await openDisk(context)}/${target}/0`;
    const args = ["-d", "-n", "-t", `ALL.${family}`, url];
    const { stdout } = await run("iscsi-test-cu", args, { timeout: limitMs });
    // The summary: total, ran, passed, failed.
    const summary = stdout.match(/^ +tests +(\d+) +(\d+) +(\d+) +(\d+)/m);
    assert(summary !== null, stdout);
    assert.equal(summary[3], summary[1], stdout);
  });
}
