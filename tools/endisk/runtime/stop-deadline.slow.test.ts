import assert from "node:assert/strict";
import { test } from "node:test";
import { runTool } from "../../../test/harness/run-tool-io.ts";

/** Runs a stop while a thread hangs in the kernel, as it would in a dead mount. */
async function stop(stopMs: number, steps: string) {
  const script = `
    import { execSync } from "node:child_process";
    import fs from "node:fs";
    import { StopDeadline } from "${import.meta.resolve("./stop-deadline-io.ts")}";
    const fifo = execSync('f=$(mktemp -u); mkfifo "$f"; printf %s "$f"');
    const file = fs.openSync(fifo, "r+");
    fs.rmSync(fifo);
    const hung = new Promise((resolve) => fs.read(file, resolve));
    const deadline = new StopDeadline((line) => console.error(line), { stopMs: ${stopMs}, requestsMs: 10 });
    ${steps}`;
  const node = [
    "timeout",
    "--signal=KILL",
    "30",
    process.execPath,
    "--input-type=module",
    "--eval",
    script,
  ];
  return (await runTool("sh", ["-c", '"$@"; echo "exit $?"', "sh", ...node])).output;
}

test("a stop goes on without requests that hang, and names them", async () => {
  const output = await stop(20_000, 'await deadline.drain("hosts", hung); deadline.exit(0);');
  assert.match(output, /for hosts, and goes on\nexit 0/);
});

test("a stop ends at its deadline, and says what it waited for", async () => {
  const output = await stop(10, 'deadline.waitsFor = "the store"; await hung;');
  assert.match(output, /still waits for the store: .*\nexit 1\n/);
});

test("the kernel ends a stop whose thread is blocked", async () => {
  const block = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20_000);";
  assert.match(await stop(10, block), /exit 142/);
});
