import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Command } from "commander";
import { completionOf, type ValuePlace } from "./completion.ts";
import { completionScript, completionText, type Shell, wordsFrom } from "./shell-scripts.ts";

function program(): Command {
  const top = new Command("endisk");
  const volume = top.command("volume").description("manages volumes");
  volume
    .command("allow <NAME> [INITIATOR]")
    .description("lets an initiator in")
    .option("--data <DIR>", "where the cluster is")
    .option("--role <ROLE>", "what it may do")
    .option("--force", "although it is in use");
  volume.command("secret", { hidden: true });
  top.command("up").option("--peer-encryption <on|off>", "encrypts").option("--volume <NAME...>");
  return top;
}

const names = ["disk0", "iqn.a:1", "iqn.a:2"];

async function complete(line: string) {
  const asked: ValuePlace[] = [];
  const found = await completionOf(program(), line.split(" "), async (place) => {
    asked.push(place);
    return names.map((value) => ({ value, meaning: "" }));
  });
  return { asked, found: found === "files" ? found : found.map(({ value }) => value) };
}

test("commands, options and values are completed according to the cursor's position", async () => {
  const cases: readonly [line: string, found: string[] | "files"][] = [
    ["", ["volume", "up", "help"]],
    ["vol", ["volume"]],
    ["volume a", ["allow"]],
    ["volume allow --", ["--data", "--role", "--force", "--help"]],
    ["volume allow --force d", ["disk0"]],
    ["volume allow --data ", "files"],
    ["volume allow --data=x", "files"],
    ["volume allow --data /srv disk0 iqn.a:", ["iqn.a:1", "iqn.a:2"]],
    ["volume allow disk0 iqn.a:1 ", []],
    ["up --peer-encryption ", ["on", "off"]],
    ["up --peer-encryption=o", ["--peer-encryption=on", "--peer-encryption=off"]],
    ["nonsense ", []],
  ];
  for (const [line, found] of cases) assert.deepEqual((await complete(line)).found, found, line);
});

test("completion looks values up by command, option and placeholder", async () => {
  assert.deepEqual((await complete("volume allow ")).asked, [
    { command: "volume allow", placeholder: "NAME" },
  ]);
  assert.deepEqual((await complete("volume allow disk0 --role ")).asked, [
    { command: "volume allow", placeholder: "ROLE", option: "--role" },
  ]);
  assert.deepEqual((await complete("up --volume ")).asked, [
    { command: "up", placeholder: "NAME", option: "--volume" },
  ]);
});

/** Writes a fake `endisk complete` that prints fixed candidates and records its arguments. */
function answering(t: TestContext, shell: Shell, word: string): { path: string; folder: string } {
  const folder = mkdtempSync(join(tmpdir(), "endisk-completion-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "endisk");
  const candidates = names.slice(1).map((value) => ({ value, meaning: "a host" }));
  const text = completionText(shell, word, candidates);
  writeFileSync(
    path,
    `#!/bin/sh\nprintf '%s|' "$@" >'${folder}/asked'\ncat <<'END'\n${text}\nEND\n`,
  );
  chmodSync(path, 0o755);
  return { path, folder };
}

test("completion works in bash for a word with colons, although bash splits it there", (t) => {
  const { path, folder } = answering(t, "bash", "iqn.a:");
  const line = "endisk volume deny disk0 iqn.a:";
  const code = `${completionScript("bash", path)}
    COMP_LINE='${line} later' COMP_POINT=${line.length} _endisk
    printf '%s\\n' "\${COMPREPLY[@]}"; cat '${folder}/asked'`;
  const { stdout, stderr } = spawnSync("bash", ["-c", code], { encoding: "utf8" });
  assert.equal(stdout, `1\n2\ncomplete|bash|--|${line}|`, stderr);
  assert.deepEqual(wordsFrom("bash", [line]), ["volume", "deny", "disk0", "iqn.a:"]);
  assert.deepEqual(wordsFrom("bash", ["endisk "]), [""]);
});

const hasFish = spawnSync("fish", ["--version"]).status === 0;

test("fish shows a description for each candidate", {
  skip: !hasFish && "fish is not installed",
}, (t) => {
  const { path } = answering(t, "fish", "iqn");
  const code = `${completionScript("fish", path)}\ncomplete -C "endisk volume deny disk0 iqn"`;
  const { stdout, stderr } = spawnSync("fish", ["--no-config", "-c", code], { encoding: "utf8" });
  assert.equal(stdout, "iqn.a:1\ta host\niqn.a:2\ta host\n", stderr);
});
