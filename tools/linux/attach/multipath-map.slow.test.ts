import assert from "node:assert/strict";
import { test } from "node:test";
import type { HostMachine } from "./host-machine-io.ts";
import { removeMap } from "./multipath-map-io.ts";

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
