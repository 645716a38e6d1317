import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Command } from "commander";
import { GiB } from "../../../brick/sizes.ts";
import { freePort } from "../../../test/harness/free-port-io.ts";
import { type BrickCommandOptions, brickOptions } from "../commands/bricks/brick.ts";
import { addInit } from "../commands/bricks/init.ts";
import { addSetup } from "../commands/bricks/setup.ts";
import {
  type BrickIdentity,
  establishIdentity,
  readIdentity,
  writeIdentity,
} from "../data-folder/brick-identity-io.ts";
import { pidFileIn, takePidFile } from "../server/pid-file-io.ts";
import { applyChange, planChanges } from "./changes-io.ts";
import { requireTrustedOwner } from "./folders-io.ts";
import { refuseOverridden, type SetupOptions, wishesOf } from "./wishes.ts";

const root = fs.mkdtempSync(join(tmpdir(), "endisk-changes-"));
process.env.XDG_STATE_HOME = root;
after(() => fs.rmSync(root, { recursive: true }));
/** RFC 5737 reserves this address for documents. */
const elsewhere = "203.0.113.9";

async function newBrick(host = "127.0.0.1", more: BrickCommandOptions = {}): Promise<string> {
  const data = fs.mkdtempSync(join(root, "brick-"));
  const at = async () => `${host}:${await freePort()}`;
  const given = { data, listen: await at(), portal: await at(), api: await at(), ...more };
  await establishIdentity({ ...brickOptions(given), init: true });
  return data;
}

async function setUp(folder: string, options: SetupOptions, others: BrickIdentity[] = []) {
  const machine = { others, ownHost: async () => "127.0.0.1" };
  const [change] = await planChanges([folder], wishesOf(options), machine);
  if (change!.text !== "") await applyChange(change!);
  return readIdentity(folder)!;
}

async function start(given: BrickCommandOptions): Promise<BrickIdentity> {
  return (await establishIdentity({ ...brickOptions(given), log: () => {} })).identity;
}

function optionsOf(add: (endisk: Command) => void): string[] {
  const endisk = new Command();
  add(endisk);
  return endisk.commands[0]!.options.map((option) => option.attributeName());
}

test("each option of setup changes a brick that exists, or is refused", async () => {
  const outcomes: Record<string, [unknown, RegExp]> = {
    address: ["127.0.0.2", /"listen":"127.0.0.2.*"announce":"127.0.0.2.*"api":"127.0.0.2/],
    portal: ["127.0.0.2", /"listen":"127.0.0.1.*"announce":"127.0.0.2/],
    capacity: ["1GiB", /"capacityBytes":1073741824/],
    domain: ["r2", /"domain":"r2"/],
    deviceClass: ["hdd", /"deviceClass":"hdd"/],
    peer: [["10.1.0.2"], /"searchAt":\["10.1.0.2:3320"/],
    spare: [true, /only a new brick can become a spare/],
    witness: [true, /only a new brick can become a witness/],
  };
  // These name the cluster, and setup refuses a brick of another one.
  const naming = ["join", "tokenFile", "recoveryKeyFile"];
  assert.deepEqual(optionsOf(addSetup), [...naming, ...Object.keys(outcomes)]);
  for (const [name, [value, outcome]] of Object.entries(outcomes)) {
    const ended = setUp(await newBrick(), { [name]: value });
    assert.match(await ended.then(JSON.stringify, String), outcome);
  }
  assert.throws(() => wishesOf({ address: "10.0.0.1:4000" }), /give 10.0.0.1 alone/);
});

test("init has only options that the brick remembers", async () => {
  const folder = await newBrick("127.0.0.1", { deviceClass: "ssd" });
  const stored = [...Object.keys(readIdentity(folder)!), "capacity"];
  assert.deepEqual(
    optionsOf(addInit).filter((name) => !stored.includes(name)),
    ["data", "json"],
  );
});

test("a brick remembers a given device class until it is told to detect it again", async () => {
  const data = await newBrick("127.0.0.1", { deviceClass: "hdd" });
  assert.equal((await start({ data })).deviceClass, "hdd");
  assert.equal((await start({ data, deviceClass: "ssd" })).deviceClass, "ssd");
  assert.equal((await setUp(data, { deviceClass: "auto" })).deviceClass, undefined);
  assert.throws(() => wishesOf({ deviceClass: "nvme" }), /must be ssd \(any flash\), hdd or auto/);
  const file = { path: "endisk.conf", text: "device-class = hdd" };
  assert.throws(() => refuseOverridden({ deviceClass: "ssd" }, data, file), /"device-class = hdd"/);
});

test("a moved disk gets this machine's address, and ports that no other brick has", async () => {
  const folder = await newBrick(elsewhere);
  const other = readIdentity(folder)!;
  const moved = await setUp(folder, {}, [other]);
  for (const role of ["listen", "portal", "announce", "api"] as const) {
    assert.match(moved[role], /^127.0.0.1:/);
    assert.notEqual(moved[role].split(":")[1], other[role].split(":")[1]);
  }
  const apart = await newBrick("127.0.0.1", { portal: `${elsewhere}:3260` });
  await assert.rejects(setUp(apart, {}), /no address of this machine: .* --portal/);
});

test("setup refuses a second rack, a running brick, and what endisk.conf would undo", async () => {
  const folder = await newBrick("127.0.0.1", { domain: "r1" });
  const before = readIdentity(folder)!;
  await assert.rejects(setUp(folder, { domain: "r2" }, [before]), /a machine is in one rack/);
  const running = await takePidFile(pidFileIn(folder));
  await assert.rejects(setUp(folder, { domain: "r2" }), /runs, so it cannot get the domain "r2"/);
  assert.deepEqual(await setUp(folder, { domain: "r1", address: "127.0.0.1" }), before);
  running.release();
  const file = { path: "endisk.conf", text: "domain = r1\nlisten = [fd00::1]:4000" };
  refuseOverridden({ domain: "r1", address: "fd00::1" }, folder, file);
  assert.throws(() => refuseOverridden({ domain: "r2" }, folder, file), /has "domain = r1"/);
});

test("another spelling of a size or an address is no change", async () => {
  const folder = await newBrick("[fd00::1]");
  const file = { path: "endisk.conf", text: "capacity = 1TiB\nlisten = [fd00::1]:4000" };
  refuseOverridden({ capacity: "1024GiB", address: "[FD00:0::1]" }, folder, file);
  for (const other of [{ capacity: "1023GiB" }, { address: "fd00::2" }])
    assert.throws(() => refuseOverridden(other, folder, file), /would override it/);
  const running = await takePidFile(pidFileIn(folder));
  assert.deepEqual(readIdentity(folder), await setUp(folder, { address: "fd00:0::1" }));
  running.release();
});

test("setup adopts a brick only from root or the service's user", async () => {
  const folder = await newBrick();
  const uid = process.getuid!() || 4321;
  fs.lchownSync(join(folder, "cluster.secret"), uid, -1);
  requireTrustedOwner(folder, uid);
  assert.throws(() => requireTrustedOwner(folder, uid + 1), /chown -R endisk:/);
});

test("a brick that exists refuses a --join or a role that it did not begin with", async () => {
  const joining = { data: await newBrick(), join: "10.0.0.1:3280", tokenFile: "token" };
  await assert.rejects(start(joining), /has created a cluster of its own/);
  await start({ ...joining, bootstrap: true });
  writeIdentity(joining.data, { ...readIdentity(joining.data)!, origin: "join", spare: true });
  await start({ ...joining, spare: true });
  await assert.rejects(start({ ...joining, witness: true }), /only a new brick/);
});

test("a capacity grows with its file system, unless the operator has given it", async () => {
  const data = await newBrick();
  const made = readIdentity(data)!;
  const small = { ...made, capacityBytes: GiB, fileSystemBytes: made.fileSystemBytes! / 2 };
  writeIdentity(data, small);
  const gibibytes = async (more = {}) =>
    Math.round((await start({ data, ...more })).capacityBytes / GiB);
  assert.deepEqual([await gibibytes(), await gibibytes()], [2, 2]);
  writeIdentity(data, small);
  await setUp(data, { capacity: "1GiB" });
  assert.equal(await gibibytes(), 1);
});
