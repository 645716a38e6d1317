import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { waitFor } from "../../test/harness/wait-io.ts";
import { type HostMachine, replaceFile } from "../linux/attach/host-machine-io.ts";
import { findMap } from "../linux/attach/multipath-map-io.ts";
import { activationsIn, Devices } from "./devices-io.ts";
import { isAbandoned, readerGraceMs, withReader } from "./snapshot-readers-io.ts";

/** Above the kernel's highest process id. */
const endedPid = 2 ** 23;
const laterMs = readerGraceMs + 1;

test("a snapshot's device is abandoned some time after all tasks that activated it have ended", () => {
  const ofEndedTask = withReader({ snapshot: "s" }, endedPid, 0);
  assert.equal(isAbandoned(ofEndedTask, readerGraceMs), false);
  assert.equal(isAbandoned(ofEndedTask, laterMs), true);
  const ofBoth = withReader(withReader({ snapshot: "s" }, process.pid, 0), endedPid, 0);
  assert.equal(isAbandoned(ofBoth, laterMs), false);
});

test("a disk's own device is never abandoned", () => {
  assert.equal(isAbandoned({}, laterMs), false);
});

test("the agent removes an abandoned device without a call of Proxmox", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "endisk-readers-"));
  t.after(() => rmSync(root, { recursive: true }));
  const brick = createServer((socket) => socket.destroy());
  await once(brick.listen(0, "127.0.0.1"), "listening");
  t.after(() => brick.close());
  const host: HostMachine = {
    root,
    run: async (_program, [option]) => {
      if (option === "-f") rmSync(join(root, "sys/block/dm-0"), { recursive: true });
      return { exit: 0, stdout: "", stderr: "" };
    },
  };
  const [wwn, address] = ["6".repeat(32), `127.0.0.1:${(brick.address() as AddressInfo).port}`];
  replaceFile(host, "/sys/block/dm-0/dm/uuid", `mpath-3${wwn}`);
  const portal = {
    brick: 1,
    machine: "a",
    isUp: true,
    portalAddress: address,
    apiAddress: address,
  };
  const grant = { target: "iqn.2026-11.example:clone", wwn, portals: [portal] };
  const access = { id: "clone", initiator: "iqn.2026-11.example:a", secret: "s", grant };
  const device = { storage: "fast", disk: "vm-100-disk-0", snapshot: "s", isActive: true };
  const records = activationsIn(root);
  records.save(withReader({ ...access, ...device }, endedPid, 0));
  const connect = () => Promise.reject(new Error("the cluster is away"));

  // Only the pause before the first look is skipped.
  t.mock.timers.enable({ apis: ["setTimeout"] });
  syncBuiltinESMExports();
  void new Devices({ host, records, connect, log() {} }).watch();
  t.mock.timers.runAll();
  t.mock.timers.reset();
  syncBuiltinESMExports();
  await waitFor("the device to be forgotten", () => records.ids().length === 0);
  assert.equal(findMap(host, wwn), undefined);
});
