import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../brick/sizes.ts";
import { run } from "../harness/run-tool-io.ts";
import { succeeds, waitFor } from "../harness/wait-io.ts";
import { Proxmox } from "./proxmox-io.ts";

const pve = new Proxmox({ bricks: 4, capacity: "256MiB" });
const { bricks, call } = pve;
before(() => pve.start());
after(() => pve.dispose());

/** Fills a volume with unique data. Returns a check that a volume has those. */
async function fill(name: string) {
  const file = join(bricks.folder, crypto.randomUUID());
  writeFileSync(file, randomBytes((await pve.show(name)).sizeBytes));
  const urlOf = async (name: string) => {
    await bricks.callApi("POST /v1/volumes/{name}/allow", { name, to: "loopback" });
    return bricks.url(1, name);
  };
  await run("qemu-img", "convert", "-n", "-f", "raw", file, await urlOf(name));
  return async (other = name) => run("qemu-img", "compare", file, await urlOf(other));
}

/** Gives a project a quota of 1 MiB, and waits until END has counted more than that. */
async function exceedQuota(name: string): Promise<void> {
  const limit = () => bricks.callApi("POST /v1/projects/{name}/set", { name, usedBytesMax: MiB });
  await waitFor("the quota", async () => (await limit()).usedBytes > MiB, { limitMs: 600_000 });
}

test("a removed disk outlasts its project's quota, and counts until it is destroyed", async () => {
  await pve.add("small");
  await call("alloc_image small 100 raw - 2048");
  await fill("small.vm-100-disk-0");
  await call("free_image small vm-100-disk-0");
  await exceedQuota("small");
  const allocate = () => call("alloc_image small 101 raw - 2048");
  await assert.rejects(allocate(), /project small uses/);
  const { items } = await bricks.callApi("GET /v1/deleted-volumes");
  assert.equal(items.length, 1);
  await bricks.callApi("POST /v1/deleted-volumes/{volume}/destroy", { volume: items[0]!.name });
  await waitFor("a new disk", () => succeeds(allocate()));
});

test("a snapshot that is refused for lack of space costs no undo snapshot", async () => {
  await pve.add("tight");
  const name = `tight.${await call("alloc_image tight 100 raw - 2048")}`;
  await fill(name);
  await call("volume_snapshot tight vm-100-disk-0 s");
  for (const _time of [1, 2]) await call("volume_snapshot_rollback tight vm-100-disk-0 s");
  await exceedQuota("tight");
  await assert.rejects(call("volume_snapshot tight vm-100-disk-0 t"), /project tight uses/);
  assert.equal((await pve.snapshotsOf(name)).length, 3);
});

test("disks keep their data on overwritten bricks that are 70 % full, with one down", async (t) => {
  await bricks.callApi("POST /v1/schedules", {
    selector: { label: "schedule/snapshots=daily" },
    keep: { daily: 1 },
  });
  await pve.add("safe", "--encrypt", "--code", "2+1", "--snapshots", "daily");
  const checks = [];
  let share = 0;
  while (share < 0.7) {
    const name = `fast.${await call("alloc_image fast 900 raw - 16384")}`;
    await fill(name);
    checks.push(await fill(name));
    const { writtenBytes, capacityBytes, reserveBytes } = (await bricks.status()).space;
    share = (2 * writtenBytes) / (capacityBytes - reserveBytes);
  }
  t.diagnostic(`${Math.round(100 * share)} % of the usable space holds live data`);
  const guest = await pve.logIn("foreign");
  t.after(() => guest.logOut());
  bricks.kill(4);
  let isDone = false;
  const writing = async () => {
    for (let count = 0; !isDone; count++, await sleep(100)) {
      if ((await guest.write(`${count}`)) === "good") assert.equal(await guest.read(), `${count}`);
    }
    assert.equal(await guest.write("last"), "good");
  };
  const lives = Promise.all(["fast", "safe"].map(lifeOfDisk)).finally(() => (isDone = true));
  await Promise.all([lives, writing()]);
  for (const check of checks) await check();
});

async function lifeOfDisk(storage: string): Promise<void> {
  const name = `${storage}.${await call(`alloc_image ${storage} 100 raw - 2048`)}`;
  const hasOldData = await fill(name);
  await call(`volume_snapshot ${storage} vm-100-disk-0 old`);
  await fill(name);
  await call(`volume_snapshot_rollback ${storage} vm-100-disk-0 old`);
  await call(`volume_snapshot_delete ${storage} vm-100-disk-0 old`);
  await call(`volume_resize ${storage} vm-100-disk-0 ${4 * MiB}`);
  await call(`create_base ${storage} vm-100-disk-0`);
  await call(`clone_image ${storage} base-100-disk-0 101`);
  await call(`free_image ${storage} base-100-disk-0`);
  await call(`rename_volume ${storage} vm-101-disk-0 102`);
  await hasOldData(`${storage}.vm-102-disk-0`);
}
