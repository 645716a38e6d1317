import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "commander";
import { mayLose } from "../../control/api/client/api-call.ts";
import { routes } from "../../control/api/http/routes.ts";
import { commandsUnder, fullName, helpOf } from "./command-line/help.ts";
import { commandRows, overview } from "./command-table.ts";
import { endiskCommands } from "./command-tree.ts";
import { localCommands } from "./commands/local-commands.ts";
import { rootCommand } from "./root-command.ts";

/** The commands without a route of their own. */
const local = new Set([...Object.keys(localCommands), "report", "completion", "complete"]);

/** The full names of all runnable subcommands, such as "volume create" and "status". */
function namesUnder(command: Command, before = ""): string[] {
  return command.commands.flatMap((child) => {
    const name = `${before}${child.name()}`;
    const own = child.commands.length === 0 || name === "brick" ? [name] : [];
    return [...own, ...namesUnder(child, `${name} `)];
  });
}

test("the HTTP API can do whatever the command line can", () => {
  const names = namesUnder(endiskCommands());
  const done = new Set(Object.values(routes).flatMap(({ commands = [] }) => commands));
  assert.deepEqual(
    names.filter((name) => !done.has(name) && !local.has(name)),
    [],
  );
  assert.deepEqual(
    [...done].filter((name) => !names.includes(name)),
    [],
  );
});

/** These also change their own machine. A token goes only with --replace; a mount is no loss. */
const withoutDryRun = ["proxmox add", "proxmox token", "unmount"];

test("every command that can delete or replace something has --dry-run", () => {
  const losing = Object.entries(routes).flatMap(([name, route]) =>
    mayLose(name) ? (route.commands ?? []) : [],
  );
  const having = commandsUnder(endiskCommands())
    .filter(({ options }) => options.some(({ long }) => long === "--dry-run"))
    .map((command) => fullName(command).replace("endisk ", ""));
  assert.deepEqual(new Set([...having, ...withoutDryRun]), new Set(losing));
});

test("the help of every command with --off says which option is required without it", () => {
  const all = (command: Command): Command[] => [command, ...command.commands.flatMap(all)];
  const settings = all(endiskCommands()).filter(({ options, registeredArguments }) => {
    const isOptional = registeredArguments.some(({ required }) => !required);
    return options.some(({ long }) => long === "--off") && !isOptional;
  });
  assert.ok(settings.length > 0);
  for (const setting of settings) {
    const isSaid = setting.options.some(({ description }) =>
      description.endsWith("(required unless --off)"),
    );
    assert.ok(isSaid, setting.name());
  }
});

test("the overview lists what the loaded commands are, and each row loads its command", async () => {
  assert.equal(helpOf(overview()), helpOf(endiskCommands()));
  const all = new Map(commandsUnder(endiskCommands()).map((it) => [fullName(it), helpOf(it)]));
  for (const { name, load } of commandRows) {
    const alone = rootCommand([await load()]).commands.find((it) => it.name() === name)!;
    for (const it of commandsUnder(alone)) assert.equal(helpOf(it), all.get(fullName(it)));
  }
});
