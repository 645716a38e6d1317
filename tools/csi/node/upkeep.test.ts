import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { replaceFile } from "../../linux/attach/host-machine-io.ts";
import { openNode, saveRecord } from "./node-state-io.ts";
import { repairExt4 } from "./repair.ts";
import { trimBriefly, trimDueVolumes } from "./trim-io.ts";

/** When trims and repairs run. test/kubernetes/node-upkeep.test.ts has the real programs. */

const dayMs = 86_400_000;
const id = "a".repeat(32);

/** A node with a staged volume of 1 PiB. /proc stands for its mount, and no program runs. */
function scene(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), "endisk-node-"));
  t.after(() => rmSync(root, { recursive: true }));
  const set = (path: string, text: string) => replaceFile({ root }, `/sys/${path}`, text);
  const mounts = readFileSync("/proc/self/mountinfo", "utf8");
  set("block/dm-0/dev", mounts.match(/\S+(?= \S+ \/proc )/g)!.at(-1)!);
  set("block/dm-0/dm/uuid", `mpath-3${id}`);
  set("block/dm-0/size", String(2 ** 41));
  set("class/iscsi_session/session1/ifacename", `endisk-${id}`);
  set("class/iscsi_session/session1/state", "LOGGED_IN");
  const calls: string[] = [];
  const results: Record<string, object> = {};
  const run = async (program: string, args: readonly string[]) => {
    calls.push([program, ...args].join(" "));
    return { exit: 0, stdout: "", stderr: "", ...results[program] };
  };
  const given = { host: { root, run }, stateFolder: root, trimEveryMs: dayMs, log: () => {} };
  const deps = { ...openNode("node", given), run };
  const portal = { brick: 1, machine: "1", isUp: true, portalAddress: "a:1", apiAddress: "a:2" };
  const record = saveRecord(deps, {
    ...{ id, grant: { target: "iqn.2026-11.endisk:a", wwn: id, portals: [portal] } },
    ...{ initiator: "", secret: "", stagingPath: "/proc", format: "ext4" },
    ...{ isReadOnly: false, useHash: "", isStaged: true, targets: [] },
  });
  return { deps, record, set, results, takeCalls: () => calls.splice(0).join() };
}

test("a volume is trimmed once in a period, all of it, and from changing places", async (t) => {
  const { deps, record, takeCalls } = scene(t);
  const seen = new Set<string>();
  for (const trimmedAtMs of [undefined, Date.now() - dayMs, Date.now() + 2 * dayMs]) {
    saveRecord(deps, { ...record, trimmedAtMs });
    await trimDueVolumes(deps, dayMs);
    await trimDueVolumes(deps, dayMs);
    const calls = takeCalls();
    assert.match(calls, /^fstrim --offset=(?:0|(\d+) \/proc,fstrim --length=\1) \/proc$/);
    seen.add(calls);
  }
  assert.ok(seen.size > 1);
});

test("no trim touches a foreign, damaged or read-only file system", async (t) => {
  const { deps, record, set, takeCalls } = scene(t);
  for (const changes of [{ stagingPath: "/" }, { isReadOnly: true }, { isStaged: false }, null]) {
    saveRecord(deps, { ...record, ...changes });
    if (changes === null) set("fs/ext4/dm-0/errors_count", "1");
    await trimDueVolumes(deps, dayMs);
    await trimBriefly(deps, id);
    assert.equal(takeCalls(), "", JSON.stringify(changes));
  }
});

test("only a marked ext4 is checked, and it is refused unless e2fsck has finished", async (t) => {
  const { deps, record, results, takeCalls } = scene(t);
  await repairExt4(deps, record, "disk");
  assert.doesNotMatch(takeCalls(), /e2fsck/);
  results.dumpe2fs = { stdout: "Journal errno:            -5" };
  for (const exit of [4, 8, null]) {
    results.prlimit = { exit };
    await assert.rejects(repairExt4(deps, record, "disk"), /is not mounted/);
  }
});
