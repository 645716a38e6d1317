import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { BrickStartError } from "../command-line/brick-options.ts";
import { pidFileHolder, readPid, takePidFile } from "./pid-file-io.ts";

function pidFileOf(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), "endisk-pid-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return join(folder, "x.pid");
}

const isInUse = (error: unknown) => error instanceof BrickStartError && error.code === "in_use";

/** Starts a process that locks the pid file and holds it. */
async function startHolder(t: TestContext, path: string) {
  const module = fileURLToPath(new URL("pid-file-io.ts", import.meta.url));
  const code = `import { takePidFile } from ${JSON.stringify(module)};
    await takePidFile(${JSON.stringify(path)});
    process.stdout.write("taken");
    setInterval(() => {}, 1000);`;
  const holder = spawn(process.execPath, ["--input-type=module", "-e", code], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  t.after(() => holder.kill("SIGKILL"));
  await once(holder.stdout, "data");
  return holder;
}

test("a folder belongs to one process until it is released", async (t) => {
  const path = pidFileOf(t);
  const file = await takePidFile(path);
  assert.equal(readFileSync(path, "utf8"), `${process.pid}\n`);
  assert.equal(pidFileHolder(path), `process ${process.pid}`);
  await assert.rejects(takePidFile(path), isInUse);
  file.release();
  assert.equal(pidFileHolder(path), null);
  assert.equal(readPid(path), null);
  (await takePidFile(path)).release();
});

test("endWithProcess clears the pid but keeps the folder locked", async (t) => {
  const path = pidFileOf(t);
  const file = await takePidFile(path);
  file.endWithProcess();
  assert.equal(readPid(path), null);
  await assert.rejects(takePidFile(path), isInUse);
  file.release();
});

test("a stale pid that another process has reused does not lock the folder", async (t) => {
  const path = pidFileOf(t);
  // After a power loss, a container's new processes reuse the old pids.
  const reader = spawn("sleep", ["1000", "endisk.log"], { argv0: "tail -f endisk.log" });
  t.after(() => reader.kill("SIGKILL"));
  await once(reader, "spawn");
  for (const text of [`${reader.pid}\n`, `${process.ppid}\n`, "1\n", "4194305\n", "", "junk"]) {
    writeFileSync(path, text);
    assert.equal(pidFileHolder(path), null);
    (await takePidFile(path)).release();
  }
});

test("a killed process releases the folder", async (t) => {
  const path = pidFileOf(t);
  const holder = await startHolder(t, path);
  assert.equal(pidFileHolder(path), `process ${holder.pid}`);
  await assert.rejects(takePidFile(path), isInUse);
  assert.equal(readPid(path), holder.pid, "who was refused has written into the file");
  holder.kill("SIGKILL");
  (await takePidFile(path)).release();
});

test("only one of many simultaneous processes gets the folder", async (t) => {
  const path = pidFileOf(t);
  const tries = await Promise.allSettled(Array.from({ length: 8 }, () => takePidFile(path)));
  const taken = tries.filter((result) => result.status === "fulfilled");
  assert.equal(taken.length, 1);
  for (const result of tries) if (result.status === "rejected") assert.ok(isInUse(result.reason));
  taken[0]!.value.release();
});

test("children of a brick do not keep its folder locked", async (t) => {
  const path = pidFileOf(t);
  const file = await takePidFile(path);
  const child = spawn("sleep", ["1000"], { stdio: "inherit" });
  t.after(() => child.kill("SIGKILL"));
  await once(child, "spawn");
  file.release();
  assert.equal(pidFileHolder(path), null);
});
