import assert from "node:assert/strict";
import fs from "node:fs";
import { join } from "node:path";
import { after, before, type TestContext, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { runClient, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { run, runTool, startTool, type ToolResult } from "../harness/run-tool-io.ts";
import { waysOut } from "../harness/ways-out-io.ts";

/** Imports from real block devices, and writes to them. Loop devices and mounts need root. */

const cluster = new RealCluster({ bricks: 1, restart: false, volumes: ["disk0:1MiB"] });
const at = (name: string) => join(cluster.folder, name);
before(() => cluster.start());
after(() => cluster.dispose());

/** A device full of old data. */
async function newDevice(t: TestContext, name: string, sizeBytes: number, sectorBytes = 512) {
  fs.writeFileSync(at(name), Buffer.alloc(sizeBytes, 9));
  const device = (await run("losetup", "-fP", "--show", "-b", `${sectorBytes}`, at(name))).trim();
  t.after(() => runTool("umount", [device]).then(() => run("losetup", "-d", device)));
  return device;
}

async function mounted(t: TestContext, name: string): Promise<string> {
  const device = await newDevice(t, `${name}.raw`, 4 * MiB);
  await run("mkfs.ext4", "-q", device);
  await run("mount", "--mkdir", device, at(name));
  return device;
}

function assertSaid({ code, output }: ToolResult, exit: number, text: RegExp): void {
  assert.match(output, text);
  assert.equal(code, exit, output);
}

const importAs = (...args: string[]) =>
  cluster.tryEndisk("volume", "import", ...args, "--copies", "1");

test("a mounted device or image is not imported, unless it is read-only", async (t) => {
  const device = await mounted(t, "source");
  for (const source of [device, at("source.raw")]) {
    assertSaid(await importAs("a", source), 7, /is in use: .* is mounted at .*source;/);
  }
  await run("mount", "-o", "remount,ro", device);
  assertSaid(await importAs("a", device), 0, /4MiB/);
  await run("umount", device);
  await using _claim = await fs.promises.open(device, fs.constants.O_EXCL);
  assertSaid(await importAs("b", device), 7, /the kernel holds it/);
});

test("a partition is in use while a guest has its whole disk", async (t) => {
  const device = await newDevice(t, "guest", 4 * MiB);
  await run("addpart", device, "1", "2048", "2048");
  const guest = startTool("sh", ["-c", 'exec 3<>"$0"; echo open; exec sleep 600', device]);
  t.after(() => guest.process.kill());
  await guest.untilSaid(/open/);
  assertSaid(await importAs("part", `${device}p1`), 7, /is in use: process \d+/);
});

test("a device that holds an image is not taken for raw", async (t) => {
  const device = await newDevice(t, "lv", 4 * MiB);
  await run("qemu-img", "create", "-f", "qcow2", device, "32M");
  assertSaid(await importAs("lv", device), 2, /it is a qcow2 file.*give --format qcow2/);
  assertSaid(await importAs("lv", device, "--format", "qcow2"), 0, /32MiB/);
});

test("every command that writes a disk out takes a device, if that is unused and large enough", async (t) => {
  const { image, ways } = await waysOut(cluster, 4 * MiB);
  const [busy, small] = [await mounted(t, "target"), await newDevice(t, "small", MiB)];
  for (const [name, args] of Object.entries(ways)) {
    if (name === "rescue") await cluster.stop();
    const write = (to: string) =>
      (name === "rescue" ? runEndisk : runClient)([...args, to, "--overwrite"]);
    assertSaid(await write(busy), 7, /is mounted at .*target;/);
    assertSaid(await write(small), 5, /has 1MiB, and the volume 4MiB/);
    const device = await newDevice(t, name, 5 * MiB, 4096);
    assertSaid(await write(device), 0, /sectors of 512 bytes, and the disk now has 4096.*\n.*GPT/);
    await run("cmp", "-n", `${4 * MiB}`, image, device);
  }
  fs.symlinkSync(small, at("planted"));
  fs.lchownSync(at("planted"), 1000, 1000);
  assertSaid(
    await runClient([...ways["volume export"], at("planted"), "--overwrite"]),
    5,
    /another user/,
  );
});
