import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";

const module = JSON.stringify(new URL("./standard-input-io.ts", import.meta.url));

for (const [call, expected] of [
  ['askLine("")', "first half"],
  ["readStandardInput()", "first half\nsecond line\n"],
]) {
  test(`${call} waits for late input on a non-blocking pipe`, async () => {
    const program = `
      import { askLine, readStandardInput } from ${module};
      process.stdin;
      process.stderr.write("reading");
      process.stdout.write(${call});`;
    const child = spawn(process.execPath, ["--input-type=module", "--eval", program]);
    const output = text(child.stdout);
    await once(child.stderr, "data");
    await delay(100);
    child.stdin.write("first ");
    await delay(100);
    child.stdin.end("half\nsecond line\n");
    assert.equal(await output, expected);
  });
}
