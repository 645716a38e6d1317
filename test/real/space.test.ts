import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { recordHeaderBytes } from "../../brick/log/batch-format.ts";
import { grainBytes, MiB } from "../../brick/sizes.ts";
import { commandUntilReady, connectToVolume } from "../bench/start-up/write-grains-io.ts";
import { transferCdb } from "../harness/load/initiator-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

const guide = readFileSync(new URL("../../docs/guides/space.md", import.meta.url), "utf8");

test("the commands of the guide to space print what it shows", async (t) => {
  const cluster = new RealCluster({ volumes: ["disk0:64MiB"] });
  t.after(() => cluster.dispose());
  await cluster.start();
  const host = await connectToVolume(cluster);
  const write = async (fromBytes: number, toBytes: number) => {
    for (let at = fromBytes; at < toBytes; at += grainBytes) {
      const cdb = transferCdb("write", at, grainBytes);
      await commandUntilReady(host, cdb, { write: randomBytes(grainBytes) });
    }
  };
  const take = (name: string) => cluster.endisk("snapshot", "create", name, "--volume", "disk0");
  await write(0, MiB);
  await take("mon");
  await write(0, MiB);
  await take("tue");
  await take("wed");
  await write(0, MiB);
  await cluster.endisk("volume", "clone", "disk0", "test");
  await write(MiB, 2 * MiB);
  await host.logout();
  const run = async (heading: string) => {
    const section = guide.split("\n## ").find((part) => part.startsWith(heading))!;
    const outputs: string[] = [];
    for (const line of section.match(/^endisk .*/gm)!) {
      outputs.push(await cluster.endisk(...line.split(" ").slice(1)));
    }
    return outputs;
  };
  const shown = /^ {4}volume {2}own data.*?headers.*?\n/ms.exec(guide)![0].replace(/^ {4}/gm, "");
  // Garbage has headers too, and on a busy machine a write may leave a copy that nothing lists.
  await cluster.hurryGarbageCollection();
  await cluster.waitFor("a count without garbage", async () => {
    const space = await cluster.callApi("GET /v1/space");
    const headersBytes = ((2 * 4 * MiB) / grainBytes) * recordHeaderBytes;
    return space.count === "current" && space.cluster!.parts.overheadBytes === headersBytes;
  });
  assert.deepEqual(await run("What holds the space"), [shown]);
  const [list, range] = await run("Delete several snapshots");
  assert.match(list!, /mon, tue\n.*this frees 2MiB on the bricks/);
  assert.match(range!, /mon, tue, wed\n.*this frees 4MiB on the bricks/);
  assert.match(await cluster.endisk("snapshot", "delete", "--to", "tue"), /mon .*\n.*tue .*\n$/);

  const address = join(cluster.folder, "usb");
  mkdirSync(address);
  await cluster.callApi("POST /v1/repositories", { name: "usb", address });
  await cluster.endisk("backup", "create", "disk0");
  const files = readdirSync(address, { recursive: true, withFileTypes: true });
  const sizes = files
    .filter((it) => it.isFile())
    .map((it) => statSync(join(it.parentPath, it.name)));
  const storedBytes = sizes.reduce((sum, { size }) => sum + size, 0);
  await cluster.waitFor("the repository's size", async () => {
    const { items } = await cluster.callApi("GET /v1/repositories", { sizes: true });
    return items[0]!.storedBytes === storedBytes;
  });
  const [backups, repositories] = await run("What backups take");
  assert.match(backups!, /size +added.*\n.* 64MiB +2(?:\.\d+)?MiB /);
  assert.match(repositories!, /takes.*\n.*usb +2\.\d+MiB /);
});
