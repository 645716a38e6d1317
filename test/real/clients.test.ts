import assert from "node:assert/strict";
import { existsSync, mkdirSync } from "node:fs";
import { after, before, test } from "node:test";
import { Initiator } from "../harness/load/initiator-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { qemuIo, run, runTool } from "../harness/run-tool-io.ts";
import { releaseTest, sized } from "../tiers/run-size.ts";

/** Runs libiscsi's and QEMU's initiators against each portal of a cluster of three bricks. */

const cluster = new RealCluster({ volumes: ["disk0:1TiB", "small:64MiB"] });
const portals = [1, 2, 3];

before(() => cluster.start());
after(() => cluster.dispose());

for (const number of portals) {
  test(`iscsi-inq reports a block device at portal ${number}`, async () => {
    const { code, output } = await runTool("iscsi-inq", [cluster.url(number)]);
    assert.equal(code, 0, output);
    assert.match(output, /Peripheral Device Type:DIRECT_ACCESS/);
  });

  test(`iscsi-readcapacity16 sees 1 TiB at portal ${number}`, async () => {
    const { code, output } = await runTool("iscsi-readcapacity16", ["-s", cluster.url(number)]);
    assert.equal(code, 0, output);
    assert.equal(output.trim(), String(2 ** 40));
  });

  test(`the VPD pages announce thin provisioning at portal ${number}`, async () => {
    const inquiry = (page: number) =>
      runTool("iscsi-inq", ["-e", "1", "-c", String(page), cluster.url(number)]);
    const thin = await inquiry(0xb2);
    assert.equal(thin.code, 0, thin.output);
    assert.match(thin.output, /lbpu:1|Unmap:1|lbpu: *1/i);
    const identity = await inquiry(0x83);
    assert.equal(identity.code, 0, identity.output);
  });

  test(`discovery at portal ${number} lists both volumes with every portal`, async () => {
    const colon = cluster.portal(number).lastIndexOf(":");
    const session = await Initiator.connect({
      host: cluster.portal(number).slice(0, colon),
      port: Number(cluster.portal(number).slice(colon + 1)),
      target: null,
    });
    const targets = await session.sendTargets();
    await session.logout();
    const wanted = portals.map((brick) => `${cluster.portal(brick)},${brick}`);
    assert.deepEqual(
      targets.map(({ target, addresses }) => ({ target, addresses: addresses.toSorted() })),
      ["disk0", "small"].map((volume) => ({ target: targetOf(volume), addresses: wanted })),
    );
  });

  test(`iscsi-ls finds the volumes at portal ${number}`, async () => {
    const args = ["-s", `iscsi://${cluster.portal(number)}`];
    const { code, output } = await runTool("iscsi-ls", args);
    assert.equal(code, 0, output);
    assert.ok(output.includes(targetOf("disk0")), output);
  });

  test(`qemu-io writes, discards and verifies patterns through portal ${number}`, async () => {
    const at = `${number}G`;
    const next = (mib: number) => `${number * 1024 + mib}M`;
    await qemuIo(
      cluster.url(number),
      `write -P 0xa${number} ${at} 8M`,
      `write -z ${next(2)} 1M`,
      `discard ${next(4)} 1M`,
      `write -P 0x5${number} ${next(6)} 512`,
      "flush",
      `read -P 0xa${number} ${at} 2M`,
      `read -P 0 ${next(2)} 1M`,
      `read -P 0xa${number} ${next(3)} 1M`,
      `read -P 0 ${next(4)} 1M`,
      `read -P 0x5${number} ${next(6)} 512`,
      `read -P 0xa${number} ${next(7)} 1M`,
    );
  });

  test(`data written at portal ${number} is read at the other portals`, async () => {
    for (const other of portals.filter((portal) => portal !== number)) {
      await qemuIo(cluster.url(other), `read -P 0xa${number} ${number * 1024 + 7}M 1M`);
    }
  });
}

test("qemu-img reads the size and copies an image in and out", async () => {
  const info = await runTool("qemu-img", ["info", "--output=json", cluster.url(1, "small")]);
  assert.equal(info.code, 0, info.output);
  assert.equal(JSON.parse(info.output)["virtual-size"], 64 * 2 ** 20);
  const image = `${cluster.folder}/image.raw`;
  const made = await runTool("qemu-img", ["create", "-f", "raw", image, "64M"]);
  assert.equal(made.code, 0, made.output);
  await qemuIo(image, "write -P 0x77 1M 3M", "write -P 0x78 40M 64k");
  const copied = await runTool("qemu-img", [
    "convert",
    "-n",
    "-f",
    "raw",
    "-O",
    "raw",
    image,
    cluster.url(2, "small"),
  ]);
  assert.equal(copied.code, 0, copied.output);
  const same = await runTool("qemu-img", [
    "compare",
    "-f",
    "raw",
    "-F",
    "raw",
    image,
    cluster.url(3, "small"),
  ]);
  assert.equal(same.code, 0, same.output);
});

test("QEMU's block status queries before uncached reads never get BUSY", async () => {
  for (const number of [1, 2]) {
    const reads = [
      "-t",
      "none",
      "-c",
      sized({ gate: "500", release: "4000" }),
      "-d",
      "8",
      "-s",
      "131072",
    ];
    const args = ["bench", "-f", "raw", ...reads, cluster.url(number)];
    const { code, output } = await runTool("qemu-img", args);
    assert.equal(code, 0, output);
    assert.match(output, /Run completed/);
    assert.doesNotMatch(output, /busy/i);
  }
});

test("a new session sees the larger size of a resized volume", async () => {
  await cluster.endisk("volume", "resize", "small", "--size", "128MiB");
  const { output } = await runTool("iscsi-readcapacity16", ["-s", cluster.url(3, "small")]);
  assert.equal(output.trim(), String(128 * 2 ** 20));
});

test("identical data is stored once, and status shows it", async () => {
  await cluster.endisk("volume", "create", "twins", "--size", "1GiB");
  await qemuIo(cluster.url(1, "twins"), "write -P 0xc1 0 4M");
  const before = await cluster.status();
  await qemuIo(cluster.url(1, "twins"), "write -P 0xc1 512M 4M");
  const after = await cluster.status();
  assert.ok(after.chunks.dedupHits > before.chunks.dedupHits, JSON.stringify({ before, after }));
  assert.ok(after.chunks.bytes - before.chunks.bytes < 1024 * 1024);
});

test("a 64 TiB volume can be created, written at its end, and deleted", async () => {
  await cluster.endisk("volume", "create", "huge", "--size", "64TiB");
  await qemuIo(cluster.url(2, "huge"), "write -P 0x3c 65535G 1M", "read -P 0x3c 65535G 1M");
  await cluster.endisk("volume", "delete", "huge");
  const { volumes } = await cluster.status();
  assert.ok(volumes.every((volume) => volume.name !== "huge"));
});

test("the bricks' metrics count the SCSI commands that they served", async () => {
  let commands = 0;
  for (const number of portals) commands += await cluster.metric(number, "endisk_commands_total");
  assert.ok(commands > 50, `${commands} commands`);
});

// test/sim/projects/limits.test.ts asserts the rate.
releaseTest("a real initiator waits for its limit, and gets no errors", async (t) => {
  const read = async (volume: string) => {
    const load = ["-d", "32", "-s", "4k", "-c", sized({ gate: "400", release: "1500" })];
    const output = await run("qemu-img", "bench", "-f", "raw", ...load, cluster.url(2, volume));
    assert.doesNotMatch(output, /busy|fail|error/i);
    t.diagnostic(`${volume}: ${output.trim()}`);
    return cluster.total("endisk_throttled_total", portals);
  };
  await cluster.endisk("volume", "create", "films", "--size", "64MiB");
  const said = await cluster.endisk("volume", "limit", "films", "--iops", "100");
  assert.match(said, /volume films is limited to 100 IOPS/);
  assert.match(await cluster.endisk("volume", "show", "films"), /limited to 100 IOPS/);
  assert.equal(await read("small"), 0);
  assert.ok((await read("films")) > 0, "commands have waited");
  assert.equal(await cluster.total("endisk_throttled_busy_total", portals), 0);
  assert.match(await cluster.endisk("volume", "limit", "films", "--iops", "none"), /has no limits/);
});

releaseTest(
  "a real initiator is refused at its project's quota, and can trim its way out",
  async () => {
    const set = (...options: string[]) => cluster.endisk("project", "set", "lab", ...options);
    const io = (command: string) =>
      runTool("qemu-io", ["-f", "raw", "-d", "unmap", "-c", command, cluster.url(2, "films")]);
    const isAtQuota = async () => (await cluster.total("endisk_projects_at_quota", portals)) === 3;
    await cluster.endisk("project", "create", "lab", "--quota", "8MiB");
    await cluster.endisk("volume", "move", "films", "--project", "lab");
    assert.equal((await io("write -P 7 0 4M")).code, 0);
    await cluster.waitFor("the quota", isAtQuota);
    assert.match(await cluster.endisk("project", "list"), /lab +8MiB of 8MiB/);
    assert.match((await io("write -P 8 0 4k")).output, /No space left on device/);
    assert.equal((await io("discard 0 2M")).code, 0);
    await cluster.waitFor(
      "space",
      async () => (await cluster.total("endisk_projects_at_quota", portals)) === 0,
    );
    assert.equal((await io("write -P 8 0 4k")).code, 0);
    const earning = [
      "--brick",
      "2",
      "--brick",
      "3",
      "--credit",
      "0.9",
      "--bandwidth-per-tib",
      "1MiB",
    ];
    assert.match(await set(...earning, "--iops", "500"), /500 IOPS and 8MiB\/s .*\(bricks 2, 3\)/);
    const nothing = ["--brick", "--credit", "--bandwidth-per-tib", "--iops"].flatMap((option) => [
      option,
      "none",
    ]);
    assert.match(await set(...nothing), /of 8MiB .* - +-$/m);
  },
);

test("the data survive a clean stop, and a start with new addresses and moved indexes", async () => {
  assert.equal(await cluster.stop(), 0);
  await cluster.changeAddresses();
  const flash = `${cluster.folder}/flash`;
  mkdirSync(flash);
  await cluster.start({ upArgs: ["--index", flash] });
  assert.ok(existsSync(`${flash}/brick-1/index/CURRENT`));
  for (const number of portals) {
    await qemuIo(cluster.url(number), `read -P 0xa${number} ${number * 1024 + 7}M 1M`);
  }
});
