import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { GiB, MiB } from "../../../brick/sizes.ts";
import { run, startTool } from "../../../test/harness/run-tool-io.ts";
import { mapped } from "./checked-copy-io.ts";
import { checkDestination, type OutgoingDisk, writeDisk } from "./destination-io.ts";
import { destinationOf } from "./destination-options.ts";
import { driverOf, imageFormats } from "./image-checks.ts";
import { imageDrive } from "./qemu-img-io.ts";

const folder = fs.mkdtempSync(join(tmpdir(), "endisk-destination-"));
after(() => fs.rmSync(folder, { recursive: true }));
const at = (name: string) => join(folder, name);
const bytes = Buffer.alloc(MiB, "endisk");
fs.writeFileSync(at("disk"), bytes);

const rescued: OutgoingDisk = {
  sizeBytes: MiB,
  dataBytes: async () => MiB,
  writeRaw: (target) => target.write(0, bytes),
};
const restored: OutgoingDisk = { ...rescued, isResumable: true };
const exported: OutgoingDisk = {
  ...rescued,
  source: await mapped({}, imageDrive(at("disk"), "raw")),
};
const disks = [rescued, restored, exported];
const write = async (disk: OutgoingDisk, file: string, overwrite = false) =>
  writeDisk({ note: assert.fail }, disk, destinationOf(file, { overwrite }));

test("a disk is written in the format that the file's ending names", async () => {
  for (const format of imageFormats) {
    const path = at(`out.${format}`);
    await write(restored, path);
    const said = await run("qemu-img", "compare", "-F", driverOf(format), at("disk"), path);
    assert.equal(said, "Images are identical.\n");
  }
  await assert.rejects(write(restored, at("out.img.gz")), /does not write what the ending/);
});

test("a VMDK can be stream-optimised, and a VHD fixed", async () => {
  for (const [format, file] of [
    ["vmdk-stream", "s.vmdk"],
    ["vhd-fixed", "f.vhd"],
  ] as const) {
    const to = destinationOf(at(file), { format });
    await writeDisk({ note: assert.fail }, exported, to);
    await run("qemu-img", "compare", "-F", driverOf(to.format), at("disk"), to.file);
  }
  assert.match(fs.readFileSync(at("s.vmdk"), "latin1"), /createType="streamOptimized"/);
  const fixed = fs.readFileSync(at("f.vhd"));
  assert.ok(fixed.length === MiB + 512 && fixed.subarray(0, MiB).equals(bytes));
});

test("a destination that exists, is in use or is too small is refused, and stays as it is", async (t) => {
  for (const name of ["old", "busy"]) fs.writeFileSync(at(name), "kept");
  fs.symlinkSync(at("old"), at("link"));
  const holder = startTool("sh", ["-c", 'exec 3<"$0"; echo open; exec sleep 600', at("busy")]);
  t.after(() => holder.process.kill());
  await holder.untilSaid(/open/);
  for (const disk of disks) {
    await assert.rejects(write(disk, at("old")), /give --overwrite/);
    await assert.rejects(write(disk, at("link"), true), /name the file itself/);
    await assert.rejects(write(disk, at("busy"), true), /is in use: process \d+/);
    const huge = { ...disk, dataBytes: async () => 2 ** 52 };
    await assert.rejects(write(huge, at("old"), true), /needs .*PiB of space, and .* has .* free/);
    await assert.rejects(write(disk, "/dev/full"), /\(ENOSPC\); the copy of 1MiB is incomplete$/);
  }
  for (const name of ["old", "busy"]) assert.equal(fs.readFileSync(at(name), "utf8"), "kept");
  for (const disk of disks) {
    fs.writeFileSync(at("old"), Buffer.alloc(2 * MiB, 1));
    await write(disk, at("old"), true);
    assert.ok(fs.readFileSync(at("old")).equals(bytes));
  }
});

test("a device that does not exist is not taken for a new file", async () => {
  const check = (file: string) => checkDestination({ file, format: "raw", overwrite: true });
  await assert.rejects(check("/dev/endisk-typo"), /there is no device \/dev\/endisk-typo/);
  assert.equal(await check("/dev/shm/endisk-typo"), "new");
});

test("a failed write to a file that can be resumed says so", async () => {
  const error = Object.assign(new Error(), { code: "ENOSPC", syscall: "write" });
  const failing = { ...restored, writeRaw: () => Promise.reject(error) };
  await assert.rejects(write(failing, at("a.img")), /a\.img is on a full .* --overwrite resumes/);
});

test("a copy that does not read back as its source fails, and gets no name", async (t) => {
  await using file = await fs.promises.open(at("disk"));
  t.mock.method(Object.getPrototypeOf(file), "sync", async function (this: { fd: number }) {
    fs.writeSync(this.fd, "rot", 512);
  });
  await assert.rejects(write(rescued, at("bad")), /does not hold what was written/);
  await assert.rejects(write(exported, at("bad")), /differs from its source at byte 512/);
  assert.ok(!fs.existsSync(at("bad")) && !fs.existsSync(at("bad.part")));
});

test("a wrong map of holes fails the copy, whether the hole is short or long", async () => {
  for (const sizeBytes of [8 * MiB, 20 * GiB]) {
    fs.writeFileSync(at("thin"), bytes);
    fs.truncateSync(at("thin"), sizeBytes - MiB);
    fs.appendFileSync(at("thin"), bytes);
    const { drive, map } = await mapped({}, imageDrive(at("thin"), "raw"));
    const source = { drive, map: { ...map, ranges: map.ranges.slice(0, 1) } };
    const difference = new RegExp(`differs from its source at byte ${sizeBytes - MiB}:`);
    for (const name of ["holed.raw", "holed.qcow2"]) {
      await assert.rejects(write({ ...exported, sizeBytes, source }, at(name)), difference);
      assert.ok(!fs.existsSync(at(name)));
    }
  }
});
