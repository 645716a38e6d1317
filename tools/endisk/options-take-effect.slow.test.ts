import assert from "node:assert/strict";
import fs from "node:fs";
import { registerHooks, syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, mock, test } from "node:test";
import timers from "node:timers/promises";
import type { Command, Option } from "commander";
import { z } from "zod";
import { loopbackCertificate } from "../../control/notify/testing/receivers-io.ts";

/**
 * Runs every command with its options in combination. If two command lines are accepted and differ
 * in one option, they must differ in what they do: in their calls, output or exit code. Stand-ins
 * record the calls of the API, and those that would act on this machine.
 */

/** Ends a command that would go on running or waiting. */
const stop = () => Promise.reject("stopped");
const reply = (route: keyof typeof routes) => replies.get(route);
// biome-ignore lint/suspicious/noExplicitAny: each stand-in has the arguments of its function.
type StandIn = (...args: any[]) => unknown;

let effects: unknown[] = [];
const recorded =
  (result: StandIn): StandIn =>
  (...args) => {
    effects.push(JSON.stringify(args));
    return result(...args);
  };
const stopped = recorded(stop);
const returning = (value: unknown) => recorded(async () => value);
const nothing = () => {};
const passedOn: StandIn = (...args) => args;
const backup = { backup: "", digest: "", volume: "", takenMs: 0, lockedUntilMs: 0 };

/** By file, the functions that are replaced. */
const standIns: Record<string, Record<string, StandIn>> = {
  "commands/admin.ts": {
    ask: async ({ data, api, existOk }, route, fields) => {
      const value = { dryRun: true as const, losses: [], events: [] };
      if (route.startsWith("POST")) await beforeChange(route, async () => ({ ok: true, value }));
      return recorded(reply)(route, fields, data, api, existOk);
    },
  },
  "client/standard-input-io.ts": { askLine: () => key("Q") },
  "transfer/import-io.ts": { importImage: recorded(({ ask }) => ask("POST /v1/volumes")) },
  "transfer/export-io.ts": { exportImage: recorded(({ ask }) => ask("POST /v1/volumes")) },
  "mount/mount-io.ts": {
    runMount: recorded(async ({ ask, onReady }) => onReady(await ask("POST /v1/mounts"), [])),
    unmountFolder: recorded(({ ask }) => ask("POST /v1/mounts/{id}/end")),
  },
  "client/restore-file-io.ts": {
    checkTarget: () => {},
    restoreToFile: returning({ backup, damaged: [] }),
    backupsIn: returning(
      ["one", "two"].map((volume) => ({
        ...backup,
        volume,
        project: volume,
        labels: { [volume]: "" },
      })),
    ),
  },
  "rescue/rescue.ts": { list: stopped, copy: stopped, serve: stopped },
  "commands/bricks/brick.ts": { runBrick: stopped },
  "commands/bricks/up.ts": { up: stopped },
  "server/pid-file-io.ts": { takePidFile: () => ({ release: nothing }) },
  "backup-server/server-process-io.ts": { openBackupServer: stopped },
  "doctor/examine-io.ts": { examine: returning([]), foldersToExamine: () => [] },
  "disk-health/health-file-io.ts": { writeHealthFile: returning(null) },
  "commands/bricks/disk-health.ts": { devicesOf: () => [] },
  "commands/hosts/attach.ts": { thisHost: () => {} },
  "attach/attach-volume-io.ts": {
    detachVolume: returning(true),
    attachVolume: async ({ from, findCluster, getToken, isGuest }) =>
      returning({ portals: [] })(from.length > 0 ? from : findCluster(), await getToken(), isGuest),
  },
  "api/attach-protocol.ts": { parseAttachToken: passedOn },
  "client/find-cluster-io.ts": {
    bricksHere: () => ["a"],
    findCluster: ({ data, api }) => ({ addresses: [`${data} ${api}`] }),
  },
  "report/report-io.ts": {
    writeReport: (file, { data, api }) => returning({ missing: [], contents: [] })(file, data, api),
  },
  "client/secret-in-force-io.ts": {
    secretInForce: ({ data, api }) => returning(Buffer.alloc(32))(data, api),
  },
  "client/cluster-recovery-key-io.ts": {
    askRecoveryKey: ({ data, api }) => returning("key")(data, api),
  },
  "client/token-client-io.ts": { tokenClient: passedOn },
  "setup/keys-io.ts": { usePackageKeys: nothing, adoptKeys: recorded(nothing) },
  "server/machine-needs-io.ts": { requireMachine: nothing },
  "data-folder/brick-identity-io.ts": {
    establishIdentity: returning({ identity: {}, secret: Buffer.alloc(32) }),
    readJoinToken: passedOn,
  },
  "api/join-token.ts": { parseJoinToken: passedOn },
  "setup/service-io.ts": {
    requirePackage: nothing,
    serviceUser: () => ({}),
    installBrick: stopped,
  },
  "setup/folders-io.ts": {
    checkedFolders: () => ["a"],
    requireReachable: nothing,
    claimFolder: nothing,
  },
  "setup/wishes.ts": { refuseOverridden: nothing },
  "setup/addresses-io.ts": { isFree: () => true, requireOpenPorts: nothing },
  "commands/bricks/setup-machine.ts": {
    otherBricks: () => [],
    findOwnHost: () => "10.0.0.9",
    requireFitMachine: nothing,
    requireCapacity: nothing,
  },
  "csi/server-io.ts": { serve: stopped },
  "csi/controller/pod-failover-io.ts": { movePodsOffDeadNodes: recorded(nothing) },
  "csi/identity.ts": { identityOffer: passedOn },
  "controller/credentials-io.ts": { clusterAt: passedOn },
  // No sample reply has a claim, so test/csi/claims.test.ts tries what these options select.
  "commands/claim.ts": { choose: recorded(() => []) },
  "controller/controller.ts": { controllerOffers: passedOn },
  "node/node-state-io.ts": { openNode: passedOn },
  "node/node-plugin.ts": { checkNode: nothing, startNodePlugin: passedOn },
  "proxmox/agent-io.ts": { runAgent: stopped },
  "proxmox/config-folder-io.ts": { writeTokenFile: returning(null), proxmoxIdOf: passedOn },
  "proxmox/cluster.ts": { bindToken: returning(true) },
  "proxmox/proxmox.ts": {
    pvesm: returning(""),
    requirePlugin: nothing,
    workingToken: passedOn,
  },
  "accounts/token-file-io.ts": {
    saveToken: (path, make) => make().then(() => returning(null)(path)),
  },
  "node/node-host-io.ts": { nodeHost: passedOn },
};

/** The commands without a route. A new one needs a stand-in before it may run here. */
const local = ["up", "brick", "doctor", "disk-health", "rescue", "detach", "backup-server open"];
local.push("setup", "init", "report", "csi controller", "csi node", "proxmox agent");
local.push("secret recovery-key");

/** Two valid values that are no defaults: by command and option, by option, or by placeholder. */
const values: Record<string, string> = {
  "certificate set --chain": "1.pem 2.pem",
  "notify add --format": "slack ntfy",
  "notify add ADDRESS": "a@example.org b@example.org",
  "notify add --from": "c@example.org d@example.org",
  "repository create --at": "/srv/backup s3://bucket/end",
  "backup restore --from": "/srv/one one",
  "volume create --allow": "iqn.2026-11.example:a iqn.2026-11.example:b",
  "brick --config": "1.conf 2.conf",
  "attach --from": "10.0.0.1 10.0.0.2",
  "setup --portal": "10.0.1.1 10.0.1.2",
  "csi node --program-path": "/a /b:/c",
  "csi node DIR": "/a /b",
  "csi node --endpoint": "unix:///a unix:///b",
  "csi controller --endpoint": "unix:///a unix:///b",
  "rebalance MODE": "on",
  "credential revoke ID": "0123456789abcdef",
  "backup schedule --at": "02:00 03:00",
  "snapshot schedule --at": "02:00 03:00",
  "--time-zone": "Asia/Tokyo Europe/Berlin",
  "--background": "20% 30%",
  "--ca-file": "1.pem 2.pem",
  "--credentials-file": "1.s3 2.s3",
  "--recovery-file": "1.recovery 2.recovery",
  "--master-key-file": "1.key 2.key",
  "--recovery-key-file": "1.cluster 2.cluster",
  "--credit": "0.5 0.7",
  "--share": "20 30",
  "--iops": "200 300",
  "--mode": "local-sync remote-sync",
  "--out": "-",
  "--bricks": "2 4",
  "--listen": "127.0.0.1:5000 127.0.0.1:5100",
  "--portal": "127.0.0.1:5200 127.0.0.1:5300",
  "--announce": "127.0.0.1:5400 127.0.0.1:5500",
  "--site-listen": "127.0.0.1:5600 127.0.0.1:5700",
  "top --sort": "iops latency",
  "--tls": "implicit off",
  "--weakest": "md5 sha1",
  "--window": "2d 3d",
  "--memory": "700MiB 900MiB",
  "--log-level": "debug",
  "on|off": "on off",
  "HOST:PORT": "127.0.0.1:4000 127.0.0.1:4100",
  "K+M": "2+1 4+2",
  "KEY=VALUE": "a=1 b=2",
  "NAME:SIZE": "one:1GiB two:2GiB",
  ADDRESS: "/srv/one /srv/two",
  BACKUP: "60c5cc2c",
  BRICK: "2",
  CLASS: "ssd hdd",
  DIR: "a b",
  DURATION: "20min 30min",
  FILE: "1.line 2.line",
  FORMAT: "qcow2 vmdk",
  ID: "1".repeat(32),
  IP: "10.0.0.1 10.0.0.2",
  N: "2 3",
  NUMBER: "2 3",
  R: "4,2 6,2",
  ROLE: "operator",
  RULE: "daily=2 daily=3",
  SHARE: "5% 6%",
  SIZE: "3GiB 5GiB",
  STORAGE: "fast",
  TIME: "20min 30min",
  URL: "https://a.example.org https://b.example.org",
};
for (const argument of ["add", "move", "remove", "show"]
  .map((verb) => `host ${verb} NAME`)
  .concat("volume allow HOST", "volume deny HOST", "volume forget-host HOST")) {
  values[argument] = "iqn.2026-11.example:host";
}

/** The options of further modes, which are too many to be found by trying. */
const modes: Record<string, string[]> = {
  brick: [
    "--data",
    "--data --join --token-file",
    "--data --bootstrap --machine --listen",
    "--data --bootstrap --machine --listen --kubernetes",
  ],
  "backup restore": ["--volume", "--to --recovery-file --from"],
  init: ["--data --listen --portal --api"],
  "csi node": ["--endpoint --node-name --state"],
  "mirror create": ["--volume --to"],
  "snapshot schedule": ["", "--all --keep"],
  "notify add": ["", "--smtp --to"],
  "repository create": ["", "--credentials-file"],
  "backup-server open": ["--data --size --listen"],
};

/** Options whose effect does not show here, with the reason. */
const unseen: Record<string, string> = {
  "rescue --list": "it names the default",
  "setup --peer": "it is for bricks that exist, as in setup/changes.test.ts",
  "proxmox add --replace": "it needs an earlier token, as in test/proxmox/plugin.test.ts",
  "proxmox token --replace": "it needs an earlier token",
  "status --all": "JSON always has everything",
  "up --supervised": "the launcher reads it",
  "upgrade --allow-pause": "it needs a machine to restart",
  "upgrade --timeout": "it needs time to pass",
  "brick restart --allow-pause": "the brick that the test names does not exist",
  "brick restart --timeout": "it needs time to pass",
};

const key = (letter: string) => `AGE-SECRET-KEY-1${letter.repeat(58)}`;

/** A value with all the fields of a schema, but no further page and no error. */
function sampleOf(schema: z.core.JSONSchema.JSONSchema, root = schema): unknown {
  const { $ref, anyOf, oneOf, type, items, properties = {} } = schema;
  const below = (part: unknown) => sampleOf(part as typeof schema, root);
  if ($ref) return below(root.$defs![$ref.split("/").at(-1)!]);
  if (anyOf ?? oneOf) return below((anyOf ?? oneOf)![0]);
  if (type === "array") return [below(items ?? {})];
  const fields = Object.entries(properties).filter(([name]) => !["next", "error"].includes(name));
  if (type === "object") return Object.fromEntries(fields.map(([name, of]) => [name, below(of)]));
  const text = schema.format === "date-time" ? "2026-01-01T00:00:00.000Z" : "a:1";
  return schema.const ?? schema.enum?.at(-1) ?? (type === "string" ? text : 1);
}

// A module can assign to its own functions, and its importers then see the new ones.
Object.assign(globalThis, { standIns });
registerHooks({
  load: (url, context, load) => {
    const loaded = load(url, context);
    const file = Object.keys(standIns).find((name) => url.endsWith(`/${name}`));
    if (file === undefined) return loaded;
    return {
      ...loaded,
      source: `${loaded.source}({${Object.keys(standIns[file]!)}} = standIns["${file}"]);`,
    };
  },
});
const { routes } = await import("../../control/api/http/routes.ts");
const { endiskCommands } = await import("./command-tree.ts");
const { beforeChange } = await import("./commands/dry-run.ts");
const { failureOf } = await import("./command-line/failure.ts");
const { commandsUnder, fullName } = await import("./command-line/help.ts");
const { optionRules } = await import("./command-line/option-rules.ts");
const { RescueSession } = await import("./rescue/rescue-session-io.ts");
Object.assign(RescueSession, {
  open: returning({ folders: [], find: String, openVolume: returning(null) }),
});
Object.assign(timers, { setTimeout: stopped });
syncBuiltinESMExports();
mock.timers.enable({ apis: ["Date"], now: Date.now() });

const replies = new Map(
  Object.entries(routes).map(([name, route]) => {
    return [name, sampleOf(z.toJSONSchema(route.reply, { unrepresentable: "any" }))];
  }),
);

Object.assign(reply("GET /v1/jobs/{id}")!, { state: "running" });
// `brick restart` needs a brick in service, and no critical problem.
Object.assign((reply("GET /v1/bricks") as { items: object[] }).items[0]!, { status: "up" });
// `top --all` needs more volumes than are shown without it.
const busy = (reply("GET /v1/top") as { volumes: object[] }).volumes;
busy.push(...Array(10).fill(busy[0]));
const { health } = reply("GET /v1/status") as { health: { problems: object[] } };
Object.assign(health.problems[0]!, { severity: "warning" });

const folder = fs.mkdtempSync(join(tmpdir(), "endisk-options-"));
after(() => fs.rmSync(folder, { recursive: true }));
process.chdir(folder);
for (const [at, name] of ["a", "b"].entries()) {
  fs.mkdirSync(name);
  const files = {
    line: `a-long-secret-${name}`,
    pem: loopbackCertificate().cert,
    conf: `domain = ${name}\npeer = ${name}:1\nannounce = ${name}:1`,
    s3: `id\nsecret-${name}`,
    key: name.repeat(64),
    cluster: `endisk-recovery-${name.repeat(64)}`,
    recovery: key("QP"[at]!),
  };
  for (const [ending, text] of Object.entries(files)) {
    fs.writeFileSync(`${at + 1}.${ending}`, text, { mode: 0o600 });
  }
}

// The setup of a witness would make a folder in /var/lib.
Object.assign(fs, { mkdirSync: nothing });
syncBuiltinESMExports();

const endisk = endiskCommands();
const nameOf = (command: Command) => fullName(command).replace("endisk ", "");
const commands = commandsUnder(endisk).filter(
  ({ options, parent }) => parent && options.length > 0,
);

function valuesFor(command: Command, ...names: string[]): string[] {
  const keys = names.flatMap((name) => [`${nameOf(command)} ${name}`, name]);
  return (keys.map((name) => values[name]).find(Boolean) ?? "one two").split(" ");
}

/** The ways to give an option, each as one word. */
function wordsFor(command: Command, { long, flags }: Option): string[] {
  const placeholder = /<([^.,>]+)/.exec(flags)?.[1];
  if (placeholder === undefined) return [long!];
  return valuesFor(command, long!, placeholder).map((value) => `${long}=${value}`);
}

/** These two have tests of their own, here and in test/real/deletion.test.ts. */
function optionsOf({ options }: Command): Option[] {
  return options.filter(({ long }) => long !== "--dry-run" && long !== "--yes");
}

/** The command with its required arguments, and with all of them. */
function startsOf(command: Command): string[] {
  const all = command.registeredArguments;
  const lines = [all.filter(({ required }) => required), all].map((chosen) =>
    [nameOf(command), ...chosen.map((each) => valuesFor(command, each.name())[0])].join(" "),
  );
  return [...new Set(lines)];
}

/** What a command line does, or why it is refused. */
async function outcomeOf(line: string) {
  effects = [];
  const [{ write: out }, { write: err }] = [process.stdout, process.stderr];
  const write = (text: string, done?: () => void) => effects.push(text) && done?.();
  Object.assign(process.stdout, { write });
  Object.assign(process.stderr, { write: () => true });
  const error = await endisk.parseAsync(line.split(" "), { from: "user" }).then(
    () => null,
    (thrown) => thrown,
  );
  [process.stdout.write, process.stderr.write] = [out, err];
  const did = JSON.stringify([effects, process.exitCode]);
  process.exitCode = 0;
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.removeAllListeners(signal);
  if (["UsageError", "CommanderError"].includes(error?.name))
    return { refusal: `${error.message}` };
  if (error && error !== "stopped" && error.name !== "CommandError")
    assert.fail(`${line}: ${failureOf(error).text}`);
  return effects.length === 0 ? { refusal: String(error) } : { did, hasEnded: error === null };
}

/** All ways to give at most `count` of the options. */
function* choices([first, ...rest]: string[][], count: number): Generator<string[]> {
  if (first === undefined || count === 0) return yield [];
  yield* choices(rest, count);
  for (const others of choices(rest, count - 1)) for (const word of first) yield [word, ...others];
}

const optionIn = (word: string) => word.split("=")[0]!;

function* linesOf(command: Command): Generator<[start: string, words: string[]]> {
  const all = optionsOf(command).map((option) => wordsFor(command, option));
  for (const mode of modes[nameOf(command)] ?? [""]) {
    const fixed = all.filter(([word]) => mode.split(" ").includes(optionIn(word!)));
    const free = all.filter((words) => !fixed.includes(words));
    for (const words of choices(free, all.length > 13 ? 2 : 3)) {
      for (const start of startsOf(command))
        yield [start, [...fixed.map(([word]) => word!), ...words].sort()];
    }
  }
}

async function ignoredOptions(command: Command): Promise<string[]> {
  const faults = new Map<string, string>();
  const accepted = new Map<
    string,
    { start: string; words: string[]; did: string; hasEnded: boolean }
  >();
  const refusals = new Set<string>();
  for (const [start, words] of linesOf(command)) {
    const line = [start, ...words].join(" ");
    const outcome = await outcomeOf(line);
    if (outcome.refusal === undefined) accepted.set(line, { start, words, ...outcome });
    else refusals.add(outcome.refusal);
  }
  for (const option of optionsOf(command)) {
    const own = wordsFor(command, option);
    const lines = [...accepted].filter(([, { words }]) => words.some((word) => own.includes(word)));
    if (lines.length === 0)
      faults.set(option.long!, `is never accepted: ${[...refusals].slice(0, 5).join("; ")}`);
    for (const [line, { start, words, did, hasEnded }] of lines) {
      const rest = words.filter((word) => !own.includes(word));
      const same = [rest, ...own.map((word) => [...rest, word].sort())]
        .map((other) => [start, ...other].join(" "))
        .find((other) => other !== line && accepted.get(other)?.did === did);
      // A command that was stopped has printed no answer yet.
      if (same === undefined || (option.long === "--json" && !hasEnded)) continue;
      faults.set(option.long!, `has no effect: "${line}" does the same as "${same}"`);
      break;
    }
    const [line, once] = lines.find(([, { words }]) => words.includes(own[0]!)) ?? [];
    if (line === undefined || own.length < 2) continue;
    const { did } = await outcomeOf(`${line} ${own[1]}`);
    const second = await outcomeOf(line.replace(own[0]!, own[1]!));
    if (did && [once!.did, second.did].includes(did))
      faults.set(option.long!, "loses one of two values");
  }
  return [...faults]
    .filter(([option]) => unseen[`${nameOf(command)} ${option}`] === undefined)
    .map(([option, fault]) => `${nameOf(command)} ${option} ${fault}`);
}

test("every option of every command takes effect or is refused, also with others or twice", async () => {
  const clients = Object.values(routes).flatMap((route) => route.commands ?? []);
  const faults: string[] = [];
  for (const command of commands) {
    assert.ok(
      [...clients, ...local].includes(nameOf(command)),
      `${nameOf(command)} needs a stand-in`,
    );
    faults.push(...(await ignoredOptions(command).catch((error) => [error.message])));
  }
  assert.deepEqual(faults, []);
});

test("with --dry-run, no command changes the cluster or this machine, whatever its options", async () => {
  const files = () => fs.readdirSync(".", { recursive: true });
  const before = files();
  for (const command of commands.filter((it) => optionsOf(it).length < it.options.length)) {
    let endedCount = 0;
    for (const [start, words] of linesOf(command)) {
      const line = [start, ...words, "--dry-run"].join(" ");
      if ((await outcomeOf(line)).refusal === "a dry run ends here") endedCount += 1;
      // A recorded call is the list of its arguments. The other effects are output.
      const acts = effects.filter((effect) => /^\[(?!"GET )(?:"|\{|\d)/.test(String(effect)));
      assert.deepEqual([acts, files()], [[], before], line);
    }
    assert.ok(endedCount > 0, nameOf(command));
  }
});

test("every rule about options names options that its command has", () => {
  for (const [name, rules] of Object.entries(optionRules)) {
    const known = commands
      .find((command) => nameOf(command) === name)!
      .options.map(({ long }) => long);
    for (const option of rules.join(" ").match(/--\S+/g)!)
      assert.ok(known.includes(option), `${name} ${option}`);
  }
});

test("an option before its subcommand, an empty path and a label with two values are refused", async () => {
  const cases = {
    "brick --data=a drain 3": "write --data after the subcommand, not before it",
    "volume list --data=": "--data is empty",
    "volume create v --label=a=1 --label=a=2": "label a is given twice, and takes one value",
  };
  for (const [line, refusal] of Object.entries(cases))
    assert.deepEqual(await outcomeOf(line), { refusal });
});

test("setup says so when it creates a cluster", async () => {
  assert.match((await outcomeOf("setup a")).did!, /Created a new cluster/);
  assert.doesNotMatch((await outcomeOf("setup a --join=10.0.0.1")).did!, /Created/);
});

test("a wait fails if its volume is deleted meanwhile", async () => {
  const { waitForRestore } = await import("./commands/wait-for-job.ts");
  await assert.rejects(waitForRestore({}, { name: "db", uuid: "gone" } as never), /db was deleted/);
});
