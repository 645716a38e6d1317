import assert from "node:assert/strict";
import { test } from "node:test";
import { exitNotInstalled, outputOf, runProgram } from "./run-program-io.ts";

test("a program gets its input, and its two outputs stay apart", async () => {
  const result = await runProgram("sh", ["-c", "cat; echo bad >&2; exit 3"], { input: "good" });
  assert.deepEqual(result, { exit: 3, stdout: "good", stderr: "bad\n" });
});

test("a program that is missing, or does not end, is a result like any other", async () => {
  assert.equal((await runProgram("no-such-program", [])).exit, exitNotInstalled);
  await assert.rejects(outputOf(runProgram, "sleep", ["60"], { timeoutMs: 50 }), {
    message: "`sleep 60` failed: it did not end within 0.05 s",
  });
});
