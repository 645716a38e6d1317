import assert from "node:assert/strict";
import { test } from "node:test";
import { commandName, commandRows } from "./command-table.ts";

test("metrics count no command under the name of another one", () => {
  const names = new Set(commandRows.map(({ name }) => name));
  for (const { opcode, name } of commandRows) {
    const label = commandName(opcode);
    assert.ok(label === name || !names.has(label), `${name} counts as ${label}`);
  }
  assert.deepEqual([0x28, 0x5e, 0xff].map(commandName), [
    "READ(10)",
    "PERSISTENT RESERVE IN",
    "0xff",
  ]);
});
