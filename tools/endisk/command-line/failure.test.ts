import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { exitCode } from "../../exit-codes.ts";
import { failureOf } from "./failure.ts";

/** Returns the system error from trying to listen at this address. */
function listenError(host: string, port: number): Promise<unknown> {
  const server = createServer();
  return new Promise((resolve, reject) => {
    server.on("error", resolve);
    server.listen(port, host, () => server.close(() => reject(new Error("it can listen there"))));
  });
}

test("the error for an unusable address names the address and a remedy", async () => {
  // An address reserved for documentation (RFC 5737).
  const missing = failureOf(await listenError("203.0.113.1", 3260));
  assert.match(missing.text, /^203\.0\.113\.1:3260 is not an address of this machine: choose /);
  assert.equal(missing.exit, exitCode.usage);

  const first = createServer();
  await new Promise<void>((resolve) => first.listen(0, "127.0.0.1", resolve));
  const { port } = first.address() as { port: number };
  const used = failureOf(await listenError("127.0.0.1", port));
  first.close();
  assert.ok(used.text.startsWith(`127.0.0.1:${port} is in use: `), used.text);
  assert.equal(used.exit, exitCode.inUse);
});

test("the error for an unusable path names the path and the cause", () => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-failure-"));
  const file = join(folder, "file");
  writeFileSync(file, "");
  try {
    for (const [act, start] of [
      [() => mkdirSync(join(file, "x")), `${join(file, "x")} leads through a file`],
      [() => mkdirSync(file), `${file} exists and is not a directory`],
      [() => writeFileSync(folder, ""), `${folder} is a directory`],
      [() => writeFileSync(join(folder, "a", "b"), ""), `${join(folder, "a", "b")} does not exist`],
    ] as const) {
      assert.throws(act, (error) => {
        const { text, exit } = failureOf(error);
        assert.ok(text.startsWith(start), text);
        assert.equal(exit, exitCode.usage);
        return true;
      });
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("other system errors keep their message, without a stack", () => {
  const error = Object.assign(new Error("EXDEV: cross-device link\n  at x"), { code: "EXDEV" });
  assert.deepEqual(failureOf(error), { text: "EXDEV: cross-device link", exit: exitCode.failed });
});

test("a schema error is one line that names the field", () => {
  const result = z.object({ size: z.number(), name: z.string() }).safeParse({ size: "big" });
  const { text, exit } = failureOf(result.error);
  assert.match(text, /^size: [^\n]+$/);
  assert.equal(exit, exitCode.usage);
});

test("a bug in END is reported as such, with its stack", () => {
  const { text, exit } = failureOf(new TypeError("x is not a function"));
  assert.match(text, /^this is a bug in endisk; .*\nTypeError: x is not a function\n +at /);
  assert.equal(exit, exitCode.failed);
});
