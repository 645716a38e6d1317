import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

/** Starts a TypeScript file on a thread, and prints whether the thread had to parse it. */
const program = `
import { enableCompileCache } from "node:module";
import { startThread } from "${new URL("./threads-io.ts", import.meta.url).href}";
if (process.argv[3] !== "") enableCompileCache(process.argv[3]);
const thread = startThread(new URL(process.argv[2]), { workerData: "asked" });
thread.on("message", (said) => { console.log(said); });
`;
const threadFile = `
import { parentPort, workerData } from "node:worker_threads";
const parsed: boolean = process.moduleLoadList.some((name: string) => name.includes("amaro"));
parentPort!.postMessage(\`\${workerData} \${parsed ? "parsed" : "kept"}\`);
`;

test("a thread uses the process's compile cache", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-threads-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const paths = { program: join(folder, "program.mjs"), thread: join(folder, "thread.mts") };
  writeFileSync(paths.program, program);
  writeFileSync(paths.thread, threadFile);
  const run = (kept: string) => {
    const args = [paths.program, pathToFileURL(paths.thread).href, kept];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
    assert.equal(stderr, "");
    return stdout.trim();
  };
  const kept = join(folder, "kept");
  assert.deepEqual([run(kept), run(kept), run("")], ["asked parsed", "asked kept", "asked parsed"]);
});
