import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { isDaemon } from "./node-host-io.ts";

test("a pod's process does not pass for iscsid by its name", (t) => {
  const proc = mkdtempSync(join(tmpdir(), "endisk-proc-"));
  t.after(() => rmSync(proc, { recursive: true }));
  const real = { comm: "iscsid", capabilities: "1ffffffffff", user: "node", net: "node" };
  const kinds = [
    { comm: "init" },
    {},
    { capabilities: "a80425fb" },
    { user: "pod" },
    { net: "pod" },
  ];
  const verdicts = kinds.map((changes, at) => {
    const { comm, capabilities, ...namespaces } = { ...real, ...changes };
    const folder = `${proc}/${at + 1}`;
    mkdirSync(`${folder}/ns`, { recursive: true });
    writeFileSync(`${folder}/comm`, comm);
    writeFileSync(`${folder}/status`, `CapEff:\t${capabilities}\n`);
    for (const [kind, id] of Object.entries(namespaces)) symlinkSync(id, `${folder}/ns/${kind}`);
    return isDaemon("iscsid", String(at + 1), proc);
  });
  assert.deepEqual(verdicts, [false, true, false, false, false]);
});
