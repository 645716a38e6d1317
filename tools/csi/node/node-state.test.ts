import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openNode, readRecord } from "./node-state-io.ts";

test("a record with another id, or without portals, counts as damaged", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-node-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const host = { root: folder, run: () => assert.fail() };
  const deps = openNode("node", { host, stateFolder: folder, trimEveryMs: null, log: () => {} });
  const id = "a".repeat(32);
  const portal = { brick: 1, machine: "1", isUp: true, portalAddress: "a:1", apiAddress: "a:2" };
  const grant = { target: "iqn.2026-11.endisk:a", wwn: id, portals: [portal] };
  const record = {
    ...{ id, grant, initiator: "", secret: "", stagingPath: "/a", format: "block" },
    ...{ isReadOnly: false, useHash: "", isStaged: true, targets: [] },
  };
  const read = (changes: object) => {
    writeFileSync(
      join(folder, "volumes", `${id}.json`),
      JSON.stringify({ version: 1, ...record, ...changes }),
    );
    return readRecord(deps, id);
  };
  assert.deepEqual(read({}), record);
  assert.throws(() => read({ id: "../../other" }), /is damaged/);
  assert.throws(() => read({ grant: { ...grant, portals: [] } }), /is damaged/);
});
