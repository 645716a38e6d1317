import assert from "node:assert/strict";
import { test } from "node:test";
import { Supervisor } from "./supervisor-io.ts";

test("a brick whose process cannot be created is retried later", async () => {
  const lines: string[] = [];
  // Linux cannot start a process with an environment variable this long.
  const environment = { TOO_LONG: "x".repeat(256 * 1024) };
  const supervisor = new Supervisor({
    restart: true,
    runtime: { nodeFlags: [], environment },
    log: (line) => lines.push(line),
    onDeath: (number, isGone) => assert.ok(!isGone, `brick ${number} is given up`),
  });
  supervisor.start({ number: 1, args: ["--version"] });
  assert.deepEqual(lines, ["brick 1 died (it cannot start: spawn E2BIG); restarting it in 2 s"]);
  await supervisor.stop();
});
