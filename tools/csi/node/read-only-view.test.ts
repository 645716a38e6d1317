import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { replaceFile } from "../../linux/attach/host-machine-io.ts";
import type { MultipathMap } from "../../linux/attach/multipath-map-io.ts";
import type { RunProgram } from "../../linux/run-program-io.ts";
import { openNode } from "./node-state-io.ts";
import { makeReplayView, removeReadOnlyView } from "./read-only-view-io.ts";

/** The tables of the device mapper. test/kubernetes/node-upkeep.test.ts has the real one. */

test("a replay reaches its file only through a cipher, with a key that is used once", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "endisk-node-"));
  t.after(() => rmSync(root, { recursive: true }));
  replaceFile({ root }, "/sys/block/dm-0/size", "2048");
  const tables = new Map<string, string>();
  const run: RunProgram = async (program, args, { input } = {}) => {
    assert.doesNotMatch(args.join(), /[0-9a-f]{64}/);
    if (args[0] === "create") {
      tables.set(args[1]!, input ?? args.at(-1)!);
      replaceFile({ root }, `/sys/block/dm-${tables.size}/dm/name`, args[1]!);
    } else if (args[0] === "remove") {
      assert.equal(args.at(-1), [...tables.keys()].at(-1), "the upper device goes first");
      rmSync(join(root, `sys/block/dm-${tables.size}`), { recursive: true });
      tables.delete(args.at(-1)!);
    }
    return { exit: 0, stdout: program === "losetup" ? "/dev/loop7\n" : "", stderr: "" };
  };
  const given = { host: { root, run }, stateFolder: root, trimEveryMs: null, log: () => {} };
  const deps = { ...openNode("node", given), run };
  const replay = async () => {
    const view = await makeReplayView(deps, "a", { blockDevice: "dm-0" } as MultipathMap);
    const [cipher, snapshot] = tables.values();
    assert.match(cipher!, /^0 2048 crypt aes-xts-plain64 [0-9a-f]{128} 0 \/dev\/loop7 0$/);
    assert.deepEqual([view, snapshot], ["dm-2", "0 2048 snapshot /dev/dm-0 /dev/dm-1 N 32"]);
    await removeReadOnlyView(deps, "a");
    assert.equal(tables.size, 0);
    return cipher;
  };
  assert.notEqual(await replay(), await replay());
});
