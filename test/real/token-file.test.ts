import assert from "node:assert/strict";
import { chmodSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { commandsUnder, fullName, helpOf } from "../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { localCommands } from "../../tools/endisk/commands/local-commands.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { endiskPath, runClient, runEndisk } from "../harness/endisk-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";
import { runTool } from "../harness/run-tool-io.ts";

/** The command line of a colleague, who has a token file and no folder of a brick. */

const sites = new RealSites({ bricks: 1, delayMs: 0, lossChance: 0, volumes: ["disk0:16MiB"] });
const { bern, oslo } = sites;
const at = (name: string) => join(bern.folder, name);
const write = (name: string, text: string) => writeFileSync(at(name), text, { mode: 0o600 });
// The threads that run the commands copy the environment when they start.
process.env.ENDISK_API_TOKEN_FILE = at("admin.token");

before(async () => {
  await sites.start();
  await bern.endisk("api-token", "add", "ada", "--role", "admin", "--out", at("admin.token"));
});
after(() => sites.dispose());

function runWith(file: string, line: string) {
  return runEndisk(line.split(" "), { env: { ENDISK_API_TOKEN_FILE: at(file) } });
}

test("a token file is confined to its role and project", async () => {
  await bern.endisk("project", "create", "web");
  const rights = ["--role", "operator", "--project", "web"];
  await bern.endisk("api-token", "add", "bob", ...rights, "--out", at("web.token"));
  assert.equal(statSync(at("web.token")).mode & 0o777, 0o600);
  const made = await runWith("web.token", "volume create site --size 1MiB --copies 1 --json");
  assert.equal(JSON.parse(made.output).project, "web");
  assert.equal((await runWith("web.token", "volume show disk0")).code, exitCode.notFound);
  const refused = await runWith("web.token", "secret recovery-key --json");
  assert.equal(refused.code, exitCode.refused);
  assert.equal(errorIn(refused.output).code, "forbidden");
});

test("a token is not sent to another cluster, and a wrong file is named but not quoted", async () => {
  await oslo.endisk("certificate", "make");
  const elsewhere = await runClient(["status", "--api", oslo.api(1)]);
  assert.equal(elsewhere.code, exitCode.refused);
  assert.match(elsewhere.output, /the token was not sent to .* certificate is not trusted/);
  const { token } = JSON.parse(readFileSync(at("admin.token"), "utf8"));
  write("bare.token", token);
  const bare = await runWith("bare.token", "status");
  assert.match(bare.output, /bare.token is not what `endisk api-token add --out` writes/);
  assert.ok(!bare.output.includes(token));
  chmodSync(at("bare.token"), 0o644);
  assert.match((await runWith("bare.token", "status")).output, /others can read it/);
});

function errorIn(output: string) {
  return JSON.parse(/^\{$.*^\}$/ms.exec(output)![0]).error;
}

test("with --json, every kind of failure is JSON", async () => {
  for (const [line, code, exit] of [
    ["volume lst", "invalid", exitCode.usage],
    ["volume create", "invalid", exitCode.usage],
    ["volume create a --sise 1", "invalid", exitCode.usage],
    ["volume create a --size much", "invalid", exitCode.usage],
    ["volume create disk0 --copies 1", "exists", exitCode.conflict],
    ["volume show none", "not_found", exitCode.notFound],
    [`status --data ${at("none")}`, "unavailable", exitCode.unavailable],
  ] as const) {
    const result = await runClient([...line.split(" "), "--json"]);
    const { message, ...error } = errorIn(result.output);
    assert.deepEqual([error, result.code], [{ code, exit }, exit], line);
    assert.ok(message.length > 10, line);
  }
});

const guide = readFileSync(new URL("../../docs/guides/api.md", import.meta.url), "utf8");

/** Runs the shell commands under these headings of the guide, in one shell. */
async function follow(...headings: string[]): Promise<string> {
  const sections = guide.split("\n## ");
  const text = headings.map((heading) => sections.find((it) => it.startsWith(heading))!).join("");
  const blocks = [...text.matchAll(/^```sh\n(.*?)^```/gms)].map(([, it]) => it);
  const lines = [`set -e; cd ${bern.folder}; endisk() { ${endiskPath} "$@"; }`, ...blocks];
  const commands = lines.join("\n").replace("10.0.0.1:3280", bern.api(1));
  const { code, output } = await runTool("bash", ["-c", commands]);
  assert.equal(code, 0, output);
  return output;
}

test("the guide to scripts and the API works as written", async () => {
  const shown = await follow("Work from another machine", "Run a script twice");
  assert.match(shown, /WWN 0x[0-9a-f]{32}$.*no host is logged in.*no backup.*^data +200GiB/ms);
  const answers = (await follow("First steps")).trim().split("\n");
  assert.equal(JSON.parse(answers[2]!).deleted.name, "disk1", answers.join("\n"));
});

const host = "iqn.2026-11.example:host";
/**
 * Each command, in an order that works. `@` stands for the test's folder, and `BACKUP` for the one
 * that was made. After `=>` comes the refusal, where this small cluster lacks what it would take.
 */
const script = `
status
top --since 1h
events
audit
report @report.tar.gz
cluster show
cluster set --background 30%
rebalance off
join-token
upgrade
brick list
brick show 1
brick can-stop 1 => cannot stop
brick restart 1 --dry-run --allow-pause
brick use 1
brick drain 1 => cannot drain
brick remove 1 => cannot remove
force-quorum --lost 2 => quorum|no brick 2
project create lab
project create lab --exist-ok
project set lab --volumes 5
project show lab
project list
proxmox token pve --out @pve.token
proxmox add pve => this machine has no Proxmox
volume create db --size 16MiB --copies 1
volume create db --size 16MiB --copies 1 --exist-ok
volume create db --size 32MiB --copies 1 --exist-ok => its size is
volume list
volume codes
space
volume resize db --size 32MiB
volume set db --compress
volume limit db --iops 500
volume label db app=shop
volume pin db 1
volume journal db --window 1h
volume attach-token db
host add ${host} --generate
host list
host show ${host}
volume allow db ${host}
volume deny db ${host}
volume forget-host db ${host}
host move ${host} --project lab
host remove ${host}
snapshot create monday --volume db
snapshot schedule --volume db --keep daily=7
snapshot list
snapshot show monday
volume clone db copy --from monday
volume rollback db --to monday
snapshot delete monday
snapshot create kept --volume db
snapshot lock kept --until 1h
volume export disk0 @disk0.raw
volume import imported @disk0.raw --copies 1
volume prune
volume rename copy other
volume move other --project lab
volume delete other
volume undelete other
volume delete other
volume destroy other
project delete lab
discovery chap set --generate
discovery chap clear
repository create usb --at @usb --recovery-file @recovery.txt
repository confirm usb
repository create usb --at @usb --recovery-file @recovery.txt --exist-ok
repository list
repository test usb
backup create db --to usb
backup schedule imported --to usb --keep daily=7
volume show db
backup schedule imported --to usb --off
backup status
backup list
backup restore BACKUP --volume restored --copies 1
backup accept-loss restored
backup cancel --to usb
repository verify usb
repository prune usb
job list
job show ${"0".repeat(32)} => there is no job
claim manifest shop => no volume
claim undelete shop => no deleted|no volume
claim restore shop => no backup
backup lock BACKUP --until 7d
backup delete BACKUP => is locked
repository forget usb
site token --out @bern.token
site add oslo --token-file @oslo.token
site list
site set oslo --quota 1GiB
site offer oslo --volume imported
mirror create m --volume disk0 --to oslo
mirror set m --rpo 1h
mirror status
mirror failover m
mirror demote m --dry-run
mirror delete m --force
site remove oslo
notify add hook --webhook-file @hook.txt
notify list
notify remove hook
notify test hook => there is no receiver hook
login
user list
user set eve --role viewer => no user
user remove eve => no user
api-token add carol --out @carol.token
api-token list
api-token remove carol
credential list
credential revoke ${"0".repeat(16)} => there is no
secret status
secret recovery-key
secret rotate
certificate show
certificate set --chain @hook.txt --key @hook.txt => not a certificate
certificate make
status => the token was not sent
`
  .trim()
  .split("\n");

/** These call the cluster with the token too, but would change this machine. */
const needingRoot = ["attach", "mount", "unmount"];

test("every command works with a token, or says why it works only on its own machine", async () => {
  for (const command of commandsUnder(endiskCommands())) {
    const name = fullName(command).replace("endisk ", "");
    if (name in localCommands) {
      assert.match(helpOf(command), /works only on the machine where you run it.*\n\w+ /, name);
    } else if (command.commands.length === 0 && ![...needingRoot, "completion"].includes(name)) {
      const isTried = script.some((line) => `${line} `.startsWith(`${name} `));
      assert.ok(isTried, `${name} has no line in the script`);
    }
  }
  await oslo.endisk("site", "token", "--out", at("oslo.token"));
  write("hook.txt", `http://${bern.api(1)}/hook`);
  mkdirSync(at("usb"));
  let backup = "";
  const wrong: string[] = [];
  for (const line of script) {
    const [given, refusal] = line.split(" => ");
    const args = given!.replaceAll("@", at("/")).replace("BACKUP", backup).split(" ");
    const { code, output } = line.startsWith("repository confirm")
      ? await runEndisk(args, { input: recoveryKey() })
      : await runClient(args);
    if (line.startsWith("backup create")) backup = /[0-9a-f]{64}/.exec(output)?.[0] ?? "";
    const isRight = refusal ? code !== 0 && new RegExp(refusal).test(output) : code === 0;
    if (!isRight) wrong.push(`${line}: exit ${code}: ${output}`);
  }
  assert.deepEqual(wrong, []);
});

function recoveryKey(): string {
  return /AGE-SECRET-KEY-\w+/.exec(readFileSync(at("recovery.txt"), "utf8"))![0];
}
