import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { hangMsMax } from "../../../test/harness/wait-io.ts";

/** A program that logs two megabytes and then creates a file. */
function loggingCode(t: TestContext): { code: string; hasLogged: () => boolean } {
  const folder = mkdtempSync(join(tmpdir(), "endisk-output-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const done = join(folder, "done");
  const module = fileURLToPath(new URL("output-io.ts", import.meta.url));
  const code = `import { writeFileSync } from "node:fs";
    import { setImmediate as turn } from "node:timers/promises";
    import { outliveReaders, sayLine } from ${JSON.stringify(module)};
    outliveReaders();
    for (let line = 0; line < 2000; line += 1) {
      sayLine("x".repeat(1000));
      await turn();
    }
    writeFileSync(${JSON.stringify(done)}, "done");
    process.exit();`;
  const hasLogged = () => readFileSync(done, "utf8") === "done";
  return { code, hasLogged };
}

test("the program survives when the reader of its output exits", async (t) => {
  const { code, hasLogged } = loggingCode(t);
  const program = spawn(process.execPath, ["--input-type=module", "-e", code], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  program.stdout.destroy();
  assert.deepEqual(await once(program, "exit"), [0, null]);
  assert.ok(hasLogged());
});

test("the program survives a full disk under its log", async (t) => {
  const { code, hasLogged } = loggingCode(t);
  const full = openSync("/dev/full", "w");
  const program = spawn(process.execPath, ["--input-type=module", "-e", code], {
    stdio: ["ignore", full, "inherit"],
  });
  closeSync(full);
  assert.deepEqual(await once(program, "exit"), [0, null]);
  assert.ok(hasLogged());
});

test("a terminal paused with Ctrl-S does not block the program", async (t) => {
  const { code, hasLogged } = loggingCode(t);
  // `script` provides the terminal, and stops reading it when nobody reads its own output.
  const command = '"$ENDISK_NODE" --input-type=module -e "$ENDISK_CODE"';
  const terminal = spawn("script", ["-qfc", command, "/dev/null"], {
    stdio: ["ignore", "pipe", "inherit"],
    env: { ...process.env, ENDISK_NODE: process.execPath, ENDISK_CODE: code },
  });
  terminal.stdout.pause();
  t.after(() => terminal.kill("SIGKILL"));
  await t.waitFor(() => assert.ok(hasLogged()), { interval: 100, timeout: hangMsMax });
});
