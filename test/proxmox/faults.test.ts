import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, type TestContext, test } from "node:test";
import { KeyedTurns } from "../../brick/platform/keyed-turns.ts";
import { MiB } from "../../brick/sizes.ts";
import { tokenClient } from "../../control/api/client/token-client-io.ts";
import { diskRecord, diskRecordsIn } from "../../tools/linux/attach/disk-records-io.ts";
import { replaceFile } from "../../tools/linux/attach/host-machine-io.ts";
import { checkDisk } from "../../tools/linux/attach/watch-disks-io.ts";
import { unwrap } from "../../tools/proxmox/cluster.ts";
import { hostNameOf } from "../../tools/proxmox/fencing.ts";
import { ApiProxy, type HeldRequest, pass } from "../csi/api-proxy-io.ts";
import { succeeds, waitFor } from "../harness/wait-io.ts";
import { sized } from "../tiers/run-size.ts";
import { Proxmox } from "./proxmox-io.ts";

/** The plugin with many disks, and while its agent, its caller or bricks fail. */

const pve = new Proxmox();
const { bricks, call } = pve;
before(() => pve.start());
after(() => pve.dispose());

async function throughProxy(t: TestContext): Promise<ApiProxy> {
  const proxy = new ApiProxy(bricks.api(1));
  const files = await proxy.listen();
  const direct = pve.changeToken("fast", { addresses: [files.api], certificates: files["ca.crt"] });
  t.after(() => {
    pve.changeToken("fast", direct);
    proxy.close();
  });
  return proxy;
}

async function timed<Value>(t: TestContext, what: string, work: Promise<Value>): Promise<Value> {
  const startMs = performance.now();
  return work.finally(() => t.diagnostic(`${what}: ${Math.round(performance.now() - startMs)} ms`));
}

test("each call takes effect once, though the agent is killed after each of its changes", async (t) => {
  const proxy = await throughProxy(t);
  const interrupted = async (line: string) => {
    // Each new agent binds its token again.
    const seen = new Set(["/v1/api-tokens/proxmox-fast/bind"]);
    proxy.intercept = async (request) => {
      if (!request.isChange || seen.has(request.path)) return pass(request);
      seen.add(request.path);
      await request.deliver();
      await pve.killAgent();
      await pve.startAgent();
    };
    const [result] = await call(line);
    assert.ok(seen.size > 1, line);
    return result;
  };
  const name = `fast.${await interrupted("alloc_image fast 100 raw - 1024")}`;
  await pve.content(name, "old");
  await interrupted("volume_snapshot fast vm-100-disk-0 s");
  await pve.content(name, "new");
  await interrupted("volume_snapshot_rollback fast vm-100-disk-0 s");
  await interrupted("volume_snapshot_delete fast vm-100-disk-0 s");
  const [undo, ...others] = await pve.snapshotsOf(name);
  assert.deepEqual(others, []);
  await bricks.callApi("POST /v1/volumes/{name}/clone", { name, snapshot: undo!.id, as: "undone" });
  assert.equal(await pve.content("undone"), "new");
  await interrupted(`volume_resize fast vm-100-disk-0 ${2 * MiB}`);
  await interrupted("rename_volume fast vm-100-disk-0 100 base-100-Odd_");
  await interrupted("clone_image fast base-100-Odd_ 101");
  await interrupted("free_image fast base-100-Odd_");
  const [[image, ...more]] = await call("list_images fast");
  assert.deepEqual([image.volid, image.size, more], ["fast:vm-101-disk-0", 2 * MiB, []]);
  assert.equal(await pve.content("fast.vm-101-disk-0"), "old");
});

test("a request that a brick has held back undoes nothing that came later", async (t) => {
  const proxy = await throughProxy(t);
  const late: HeldRequest[] = [];
  /** The brick keeps the call's last request, and the plugin's retry succeeds. */
  const delayed = async (verb: string, line: string) => {
    proxy.intercept = async (request) => {
      if (!request.path.endsWith(verb)) return pass(request);
      proxy.intercept = pass;
      late.push(request);
      request.hangUp();
    };
    await call(line);
  };
  const name = "fast.vm-112-disk-0";
  await call("alloc_image fast 110 raw - 1024");
  for (const snapshot of ["r", "s"]) await call(`volume_snapshot fast vm-110-disk-0 ${snapshot}`);
  await delayed("rollback", "volume_snapshot_rollback fast vm-110-disk-0 r");
  await call("volume_snapshot_rollback fast vm-110-disk-0 s");
  await delayed("delete", "volume_snapshot_delete fast vm-110-disk-0 s");
  await call("volume_snapshot fast vm-110-disk-0 s");
  await delayed("rename", "rename_volume fast vm-110-disk-0 111");
  await call("rename_volume fast vm-111-disk-0 112");
  await pve.content(name, "later");
  await delayed("delete", "free_image fast vm-112-disk-0");
  await bricks.endisk("volume", "undelete", name);
  assert.equal(late.length, 4);
  for (const request of late) await request.deliver();
  assert.equal(await pve.content(name), "later");
  assert.ok((await pve.snapshotsOf(name)).some((snapshot) => snapshot.name === "pve.s.s"));
});

test("a call that has waited for the cluster leaves the guest's new node alone", async (t) => {
  const proxy = await throughProxy(t);
  await call("alloc_image fast 115 raw - 1024");
  const moved = await pve.logIn("fast.vm-115-disk-0");
  t.after(() => moved.logOut());
  for (const later of [{ owners: { 115: "b" } }, { owners: { 115: "a" }, hasQuorum: false }]) {
    pve.setFacts({ owners: { 115: "a" } });
    proxy.intercept = async (request) => {
      proxy.intercept = pass;
      pve.setFacts(later);
      request.hangUp();
    };
    await assert.rejects(call("free_image fast vm-115-disk-0"), /has moved|lost Proxmox's quorum/);
  }
  assert.equal(await moved.write("still"), "good");
});

test("I/O that a forged refusal has failed waits again once the cluster answers", async (t) => {
  const name = `fast.${await call("alloc_image fast 117 raw - 1024")}`;
  const [initiator, secret] = [hostNameOf("a"), crypto.randomUUID()];
  await bricks.callApi("POST /v1/volumes/{name}/allow", { name, to: initiator, secret });
  const grant = await bricks.callApi("GET /v1/volumes/{name}/portals", { name });
  const refusal = JSON.stringify({ ok: false, fault: { code: "refused" } });
  const forger = createServer((_request, response) => response.end(refusal));
  await once(forger.listen(0, "127.0.0.1"), "listening");
  t.after(() => forger.close());

  const told: string[] = [];
  const run = async (_program: string, args: readonly string[]) => {
    told.push(args[0]!);
    return { exit: 0, stdout: "ok", stderr: "" };
  };
  const host = { root: join(pve.folder, "node"), run };
  replaceFile(host, "/sys/block/dm-0/dm/uuid", `mpath-3${grant.wwn}`);
  const records = diskRecordsIn(join(host.root, "disks"), "Proxmox disk record", diskRecord);
  const { id } = records.save({ id: (await pve.show(name)).uuid, initiator, secret, grant });
  const deps = { host, records, turns: new KeyedTurns(1), isReady: () => true, log() {} };
  const look = (apiAddress: string) => {
    const portals = grant.portals.map((portal) => ({ ...portal, apiAddress }));
    records.save({ ...records.read(id)!, grant: { ...grant, portals } });
    const cleanUp = () => Promise.reject(new Error("a guest has it open"));
    return checkDisk({ ...deps, cleanUp }, id, () => true, new Map());
  };
  await assert.rejects(look(`127.0.0.1:${(forger.address() as AddressInfo).port}`), /has it open/);
  assert.deepEqual(told.splice(0), ["disablequeueing"]);
  // This node cannot add the missing paths afterwards.
  for (const _time of [1, 2]) await assert.rejects(look(bricks.api(1)), /multipath lacks/);
  assert.deepEqual(
    told.filter((verb) => verb.endsWith("queueing")),
    ["restorequeueing"],
  );
});

test("all disks are listed, however many pages they fill", async (t) => {
  const count = sized({ gate: 260, release: 1000 });
  const api = tokenClient(pve.changeToken("fast", {}));
  const names = Array.from({ length: count }, (_, at) => `fast.vm-${5000 + at}-many`);
  await Promise.all(
    names.map(async (name) => unwrap(await api("POST /v1/volumes", { name, sizeBytes: MiB }))),
  );
  const [images] = await timed(t, `listing ${count} disks`, call("list_images fast"));
  assert.equal(images.filter(({ vmid }: { vmid: number }) => vmid >= 5000).length, count);
  await timed(t, "allocating one more", call("alloc_image fast 5000 raw - 1024"));
});

test("the status answers while a brick, the quorum or the agent is frozen", async (t) => {
  const isOnline = () => succeeds(call("status fast"));
  await waitFor("the status", isOnline);
  bricks.signal(1, "SIGSTOP");
  await timed(t, "allocating with a frozen brick", call("alloc_image fast 120 raw - 1024"));

  bricks.signal(2, "SIGSTOP");
  await timed(t, "status as the quorum is lost", isOnline());
  await waitFor("the storage is offline", async () => !(await isOnline()));
  await assert.rejects(timed(t, "status without a quorum", call("status fast")), /fast: /);
  await assert.rejects(call("volume_size_info fast vm-120-disk-0 2"), /fast: /);
  await call("deactivate_volume fast vm-120-disk-0");
  await pve.run("pvesm", "set", "fast", "--disable", "0");
  const waiting = call("volume_snapshot fast vm-120-disk-0 s");
  process.kill(pve.agentPid, "SIGSTOP");
  await assert.rejects(
    timed(t, "status of a frozen agent", call("status fast")),
    /agent does not answer/,
  );

  process.kill(pve.agentPid, "SIGCONT");
  for (const number of [1, 2]) bricks.signal(number, "SIGCONT");
  await waiting;
  await waitFor("the storage is online", isOnline);
});
