import assert from "node:assert/strict";
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  truncateSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { releaseVersion } from "../../brick/build-version.ts";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { programFiles, root, writeFile } from "../../tools/packaging/program-tree.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

/** END is installed as any npm package is, outside the checkout, and with no script run. */

const folder = mkdtempSync(join(tmpdir(), "endisk-npm install-"));
const at = (path: string) => join(folder, path);
const checkout = at("checkout");
const url = `git+file://${encodeURI(checkout)}`;
const npmOptions = ["--prefer-offline", "--no-audit", "--ignore-scripts"];
/** What the README and the tutorial leave in a checkout. */
const leftovers = ["data", "copy", "recovery.txt", "endisk-data/brick-1/brick.json"];

function runIn(where: string, ...command: string[]): Promise<string> {
  const args = ["-C", where, `XDG_CACHE_HOME=${at("cache")}`, ...command];
  return outputOf(runProgram, "env", args, { timeoutMs: 600_000 });
}

before(async () => {
  // A new repository has the checkout's files as they are now, committed or not.
  const listed = await runIn(root, "git", "ls-files", "-z", "--cached");
  for (const path of listed.split("\0").filter((file) => file && existsSync(join(root, file)))) {
    cpSync(join(root, path), join(checkout, path));
  }
  await runIn(checkout, "git", "init", "-q");
  await runIn(checkout, "git", "add", ".");
  await runIn(checkout, "git", "-c", "user.name=a", "-c", "user.email=a@b", "commit", "-qm", "a");
  for (const path of leftovers) writeFile(join(checkout, path), "private");
});
after(() => rmSync(folder, { recursive: true }));

/** This runs every kind of process and thread: supervisor, brick, page packer and backup worker. */
async function assertServes(program: string): Promise<void> {
  const environment = { XDG_CACHE_HOME: at("cache") };
  const cluster = new RealCluster({ program, environment, bricks: 1, volumes: ["disk0:16MiB"] });
  try {
    await cluster.start();
    await qemuIo(cluster.url(1), "write -P 0x5a 1M 4M");
    await qemuIo(cluster.url(1), "read -P 0x5a 1M 4M");
    const page = await (await fetch(`http://${cluster.api(1)}/`)).text();
    const script = /"(page\/\w+\/main\.ts)"/.exec(page)![1];
    assert.match(await (await fetch(`http://${cluster.api(1)}/${script}`)).text(), /Volumes/);
    const [away, recovery] = ["away", "recovery.txt"].map((name) => join(cluster.folder, name));
    mkdirSync(away!);
    await cluster.endisk(
      "repository",
      "create",
      "away",
      "--at",
      away!,
      "--recovery-file",
      recovery!,
    );
    assert.match(await cluster.endisk("backup", "create", "disk0"), /\b[0-9a-f]{64}\b/);
    assert.doesNotMatch(cluster.lines.join("\n"), /ExperimentalWarning/);
  } finally {
    await cluster.dispose();
  }
}

test("installed from a git URL, END serves a disk and its dashboard", async () => {
  await runIn(folder, "npm", "install", ...npmOptions, "--global", "--prefix", at("global"), url);
  await assertServes(at("global/bin/endisk"));
  // A power cut may leave the cached code incomplete.
  const cached = globSync(at("cache/endisk/code/*.js"));
  assert.ok(cached.length > 100);
  for (const path of cached) truncateSync(path, 10);
  assert.match(await runIn(folder, at("global/bin/endisk"), "volume", "--help"), /create/);
});

test("`npm pack` takes only the product, and npx runs it", async () => {
  const [packed] = Object.values<{ filename: string; files: { path: string }[] }>(
    JSON.parse(await runIn(checkout, "npm", "pack", "--json")),
  );
  const expected = [...programFiles(), "README.md", "package.json"];
  assert.deepEqual(packed!.files.map(({ path }) => path).sort(), expected.sort());
  assert.equal((await runIn(checkout, "git", "status", "--porcelain")).trim(), "");
  const tarball = join(checkout, packed!.filename);
  await runIn(folder, "npm", "install", ...npmOptions, "--prefix", at("project"), tarball);
  assert.equal(
    (await runIn(at("project"), "npx", "--no", "--", "endisk", "-V")).trim(),
    releaseVersion,
  );
  await assertServes(at("project/node_modules/.bin/endisk"));
});
