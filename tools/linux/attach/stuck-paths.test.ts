import assert from "node:assert/strict";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { runProgram } from "../run-program-io.ts";
import { replaceFile, textAt } from "./host-machine-io.ts";
import { failStuckReads, revivePaths } from "./stuck-paths-io.ts";

test("a disk's paths go offline only while a read hangs, and return for the next attach", async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "endisk-paths-"));
  const host = { root: folder.path, run: runProgram };
  const disk = { target: "", wwn: "red" };
  const paths = { sda: "red", sdb: "red", sdc: "other" };
  for (const [at, [path, wwn]] of Object.entries(paths).entries()) {
    const session = `/sys/class/iscsi_session/session${at}`;
    replaceFile(host, `${session}/ifacename`, `endisk-${wwn}\n`);
    replaceFile(host, `${session}/device/target${at}:0:0/${at}:0:0:0/block/${path}`, "");
    replaceFile(host, `/sys/block/${path}/device/state`, "running\n");
    replaceFile(host, `/sys/block/${path}/inflight`, "       0        0\n");
  }
  const states = () =>
    Object.keys(paths).map((it) => textAt(host, `/sys/block/${it}/device/state`));

  await failStuckReads(host, disk);
  assert.deepEqual(states(), ["running", "running", "running"]);
  replaceFile(host, "/sys/block/sdb/inflight", "       1        0\n");
  await failStuckReads(host, disk);
  assert.deepEqual(states(), ["offline", "offline", "running"]);
  // The kernel ignores a state without a newline.
  assert.equal(readFileSync(join(host.root, "/sys/block/sda/device/state"), "utf8"), "offline\n");
  await revivePaths(host, disk);
  assert.deepEqual(states(), ["running", "running", "running"]);
});
