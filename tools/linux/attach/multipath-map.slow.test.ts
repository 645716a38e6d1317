import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  multipathConfig,
  multipathConfigPath,
} from "../../../control/api/hosts/multipath-config.ts";
import { type HostMachine, replaceFile, textAt } from "./host-machine-io.ts";
import { registerWwn, removeMap, unregisterWwn, userOfPaths } from "./multipath-map-io.ts";

const map = { blockDevice: "dm-0", name: "disk", paths: ["sda"] };

/** A host whose first `failures` programs answer as multipathd does for a map that is open. */
function hostThatFails(failures: number): HostMachine {
  let calls = 0;
  const run: HostMachine["run"] = async () => {
    calls += 1;
    return { exit: Number(calls <= failures), stdout: "fail\n", stderr: "" };
  };
  return { run } as HostMachine;
}

test("the removal of a map is retried, even if multipathd gives no reason", async () => {
  await removeMap(hostThatFails(2), map);
});

test("a map that cannot be removed is reported with multipathd's answer", async () => {
  await assert.rejects(removeMap(hostThatFails(100), map), /remove \/dev\/mapper\/disk: fail$/);
});

test("a disk is registered in the container of multipathd, as on Talos", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "endisk-multipathd-"));
  t.after(() => rmSync(root, { recursive: true }));
  const commands: string[] = [];
  const container: HostMachine = {
    root,
    run: async (program, args) => {
      commands.push(`${program} ${args[0]}`);
      const stdout = args[0] === "-t" ? `${textAt(container, multipathConfigPath)}\n` : "";
      return { exit: 0, stdout, stderr: "" };
    },
  };
  // Nothing can be written on the host itself.
  const host = { ...hostThatFails(100), root: "/dev/null", enterDaemon: () => container };
  await registerWwn(host, "6".repeat(32));
  await unregisterWwn(host, "6".repeat(32));
  assert.equal(textAt(container, multipathConfigPath), multipathConfig.trim());
  assert.deepEqual(commands.slice(-3), ["multipathd reconfigure", "multipath -a", "multipath -w"]);
  assert.match(multipathConfig, /path_selector "round-robin 0"/);
});

test("a path is in use if one of its partitions is mounted, even if no probe can open it", async (t) => {
  const host = { ...hostThatFails(0), root: mkdtempSync(join(tmpdir(), "endisk-paths-")) };
  t.after(() => rmSync(host.root, { recursive: true }));
  replaceFile(host, "/sys/block/sdb/dev", "8:16");
  replaceFile(host, "/sys/block/sdb/sdb1/dev", "8:17");
  replaceFile(host, "/proc/1/mountinfo", "30 1 8:1 / / rw");
  assert.equal(await userOfPaths(host, ["sda", "sdb"]), null);
  replaceFile(host, "/proc/1/mountinfo", "31 30 8:17 / /mnt rw");
  assert.match(`${await userOfPaths(host, ["sda", "sdb"])}`, /sdb is mounted/);
});
