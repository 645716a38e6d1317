import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Command, CommanderError } from "commander";
import { Prng } from "../../../brick/platform/prng.ts";
import { failureOf } from "../../../tools/endisk/command-line/failure.ts";
import { endiskCommands } from "../../../tools/endisk/command-tree.ts";
import { brickOptions } from "../../../tools/endisk/commands/bricks/brick.ts";
import { upPlan } from "../../../tools/endisk/commands/bricks/up-plan.ts";
import { askedCount, sized } from "../../tiers/run-size.ts";
import { oddText } from "../testing/odd-text.ts";

/**
 * Checks that no command line ends in a stack trace, by mixing valid and malformed values. There is
 * no cluster, so a command fails after parsing its input. ENDISK_TEST_SIZE=1000 tries that many
 * for each command, and SEED=N tries other values.
 */

const linesEach = askedCount ?? sized({ gate: 4, release: 60 });
const seed = Number(process.env.SEED ?? 1);

/** Valid values for each placeholder in the help text. */
const usualValues: Readonly<Record<string, readonly string[]>> = {
  TIME: ["2026-12-25 19:25:20Z", "2026-12-25T19:02:49.000+01:00", "15m"],
  DURATION: ["2d", "1 h 30 min", "10m"],
  SIZE: ["1.5GiB"],
  "NAME:SIZE": ["disk0:1TiB"],
  "HOST:PORT": ["127.0.0.1:3000", "[::1]:4000", "localhost:5000"],
  RULE: ["hourly=48,daily=14"],
  BACKUP: ["60c5cc2c"],
  SHARE: ["5%"],
  MODE: ["network-sync", "idle"],
  R: ["8,3"],
  "K+M": ["8+8"],
  N: ["2"],
  NUMBER: ["2"],
  BRICK: ["2"],
  ROLE: ["viewer"],
  SHELL: ["bash", "fish"],
  HOST: ["iqn.2026-11.example:host"],
  ADDRESS: ["/nonexistent/backup"],
  FILE: ["secrets", "junk", "empty", "."],
};

/** These commands would start a cluster, so only their options are parsed. */
const readersOnly: Readonly<Record<string, (options: never) => unknown>> = {
  up: upPlan,
  init: brickOptions,
  brick: brickOptions,
};

function runnable(command: Command, words: string[] = []): { words: string[]; command: Command }[] {
  const under = command.commands.flatMap((child) => runnable(child, [...words, child.name()]));
  const isRunnable = under.length === 0 || words.join(" ") in readersOnly;
  return [...(isRunnable ? [{ words, command }] : []), ...under];
}

function anyArguments(prng: Prng, command: Command): string[] {
  const value = (placeholder: string) => {
    const usual = prng.pick(usualValues[placeholder] ?? ["disk0", "iqn.2026-11.example:host"]);
    // A malformed value must not name standard input, or a path outside the test's folder.
    return prng.chance(0.3) ? oddText(prng, usual).replace(/^[/.-]+/, "x") : usual;
  };
  const options = command.options.flatMap(({ long, flags }) => {
    const placeholder = /<([^.,>]+)/.exec(flags)?.[1];
    // `backup-server open` would start serving, so give it a folder that it cannot create.
    if (long === "--data") return ["--data", command.name() === "open" ? "empty/data" : "nothing"];
    // --watch runs until it is interrupted.
    if (long === "--watch" || !prng.chance(0.4)) return [];
    return [placeholder === undefined ? long! : `${long}=${value(placeholder)}`];
  });
  return [...command.registeredArguments.map((argument) => value(argument.name())), ...options];
}

test(`any command line is carried out or refused with a reason: SEED=${seed}`, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-lines-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const [cwd, env] = [process.cwd(), process.env];
  t.after(() => {
    process.chdir(cwd);
    process.env = env;
  });
  process.chdir(folder);
  process.env = { ...env, XDG_STATE_HOME: folder, ENDISK_API: "" };
  const prng = new Prng(seed);
  const files = { secrets: "abcdefghijklmnop\n", junk: prng.fill(Buffer.alloc(300)), empty: "" };
  for (const [name, text] of Object.entries(files)) writeFileSync(name, text, { mode: 0o600 });
  t.mock.method(process.stderr, "write", () => true);
  const traces: string[] = [];
  const exits = new Set<number>();
  for (const { words, command } of runnable(endiskCommands())) {
    const name = words.join(" ");
    // Skip the command that waits for standard input, and those that print shell completions.
    if (["repository confirm", "completion", "complete"].includes(name)) continue;
    // Skip the commands that examine this machine, which takes a second each time.
    if (["doctor", "report"].includes(name)) continue;
    // These would change this machine, so test/operators runs them in machines of their own.
    if (["setup", "attach", "detach", "disk-health"].includes(name)) continue;
    // The CSI driver and the agent for Proxmox would start serving.
    if (name.startsWith("csi") || name === "proxmox agent") continue;
    for (let count = 0; count < linesEach; count += 1) {
      const endisk = endiskCommands();
      const reader = readersOnly[name];
      const own = endisk.commands.find((child) => child.name() === name);
      if (reader !== undefined) own!.action((options) => void reader(options as never));
      const line = [...words, ...anyArguments(prng, command)];
      await endisk.parseAsync(line, { from: "user" }).catch((error: unknown) => {
        if (error instanceof CommanderError) return;
        const { text, exit } = failureOf(error);
        exits.add(exit);
        if (/\n\s+at /.test(text)) traces.push(`${JSON.stringify(line)}: ${text}`);
      });
    }
  }
  assert.deepEqual(traces.slice(0, 3), []);
  assert.ok(exits.has(2) && exits.has(3), "some lines are refused, and some get as far as asking");
});
