import type { Command } from "commander";
import { readPrivateFile } from "../../../../control/api/api-secret-io.ts";
import { tokenClient } from "../../../../control/api/client/token-client-io.ts";
import { copiesMax, projectName } from "../../../../control/state/values.ts";
import { CommandError, exitCode, exitOfFault } from "../../../exit-codes.ts";
import { outputOf, runProgram } from "../../../linux/run-program-io.ts";
import { bindToken } from "../../../proxmox/cluster.ts";
import {
  parseTokenFile,
  proxmoxIdOf,
  readTokenFile,
  storageTypes,
  type TokenFile,
  tokenPathOf,
  writeTokenFile,
} from "../../../proxmox/config-folder-io.ts";
import { storageName, tokenNameOf } from "../../../proxmox/names.ts";
import { withExamples } from "../../command-line/help.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { optionName, parseSettings, settingSchemas } from "../../command-line/volume-settings.ts";
import { newTokenFile, saveToken } from "../accounts/token-file-io.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";
import { addProxmoxAgent, withConfigFolder } from "./proxmox-agent.ts";

/**
 * One storage of Proxmox is one project of END, with one token. Two storages on one project would
 * each take the other's disks for its own, and destroy them with a guest of the same number.
 */

interface TokenOptions extends AdminOptions {
  replace?: true;
}

interface AddOptions
  extends TokenOptions,
    Partial<Record<keyof typeof settingSchemas, string | true>> {
  configDir: string;
  project?: string;
  tokenFile?: string;
}

type Place = Pick<TokenFile, "clusterId" | "project">;

const replaceHelp = "revoke the project's earlier token, and make a new one";

export function addProxmox(endisk: Command): void {
  const proxmox = addProxmoxAgent(endisk);
  const add = proxmox
    .command("add <STORAGE>")
    .description("Add a storage to Proxmox, with a project and a token; run it on one node")
    .option("--copies <N>", "copies of each new disk (default: 2)")
    .option("--code <K+M>", "erasure code for the cold data of each new disk")
    .option("--compress", "compress the cold data of each new disk")
    .option("--device-class <CLASS>", "kind of disk that each new disk prefers: ssd, hdd or none")
    .option("--encrypt", "encrypt each new disk")
    .option("--iops <N>", "limit on the IOPS of each new disk")
    .option("--bandwidth <SIZE>", "limit on the bytes a second of each new disk")
    .option(
      "--snapshots <NAME>",
      "give new disks the schedule for the label schedule/snapshots=NAME",
    )
    .option("--backups <NAME>", "give new disks the schedule for the label schedule/backups=NAME")
    .option("--project <NAME>", "END's project for the disks (default: the storage's name)")
    .option(
      "--token-file <FILE>",
      "if the bricks are elsewhere: what `endisk proxmox token` wrote there",
    )
    .option("--replace", replaceHelp)
    .action(addStorage);
  withExamples(
    withClusterOptions(withConfigFolder(add)),
    ["endisk proxmox add fast --copies 3", "on a node that has a brick"],
    ["endisk proxmox add fast --token-file fast.token", "if the bricks are elsewhere"],
  );
  withClusterOptions(proxmox.command("token <PROJECT>"))
    .description("Make a project and its token file, for a Proxmox whose nodes have no bricks")
    .option("--out <FILE>", "the new file, for `endisk proxmox add --token-file` (required)")
    .option("--replace", replaceHelp)
    .action(writeToken);
}

async function writeToken(given: string, options: TokenOptions & { out?: string }): Promise<void> {
  const project = parseOption("PROJECT", given, projectName);
  const { out } = options;
  if (out === undefined) throw new UsageError("--out is missing");
  await saveToken(out, () => makeToken(options, project));
  const next = `endisk proxmox add ${project} --token-file ${out}`;
  print(
    options,
    { project, file: out },
    () => `copy ${out} to one node of Proxmox, and run there: ${next}`,
  );
}

/** It can be repeated, and then changes the settings that are given. */
async function addStorage(given: string, options: AddOptions): Promise<void> {
  const storage = parseOption("STORAGE", given, storageName);
  const settings = settingArguments(options);
  await requirePlugin();
  const types = await storageTypes(options.configDir);
  if ((types.get(storage) ?? "endisk") !== "endisk") {
    const message = `Proxmox has a storage ${storage} of type ${types.get(storage)}; choose another name`;
    throw new CommandError(exitCode.conflict, message);
  }
  const file = await tokenFor(storage, options, types.has(storage));
  await writeTokenFile(tokenPathOf(options.configDir, storage), file);
  const verb = types.has(storage) ? ["set"] : ["add", "endisk"];
  await pvesm(...verb, storage, "--shared", "1", ...settings);
  const { project } = file;
  print(
    options,
    { storage, project },
    () => `storage ${storage} is ready; its disks are the volumes of project ${project}`,
  );
}

function settingArguments(options: AddOptions): string[] {
  const given = Object.entries(options).filter(([name]) => name in settingSchemas);
  parseSettings(
    settingSchemas,
    Object.fromEntries(given.map(([name, it]) => [name, `${it}`])),
    (name) => `--${optionName(name)}`,
  );
  return given.flatMap(([name, value]) => [
    `--endisk-${optionName(name)}`,
    value === true ? "1" : value,
  ]);
}

function pvesm(...args: string[]): Promise<string> {
  return outputOf(runProgram, "pvesm", args);
}

async function requirePlugin(): Promise<void> {
  const help = await pvesm("help", "add", "--verbose").catch(() => "");
  if (help.includes("endisk-copies")) return;
  const message =
    "this machine has no Proxmox VE with END's plugin; install endisk-proxmox on every node, and run this as root on one";
  throw new CommandError(exitCode.failed, message);
}

async function tokenFor(storage: string, options: AddOptions, exists: boolean) {
  const { configDir, tokenFile, replace } = options;
  if (tokenFile !== undefined) {
    const file = await workingToken(tokenFile);
    await requireOwnProject(configDir, storage, file);
    const cluster = { api: tokenClient(file), project: file.project };
    await bindToken(cluster, await proxmoxIdOf(configDir));
    return file;
  }
  const present = await presentToken(configDir, storage);
  const project =
    parseOptional("--project", options.project, projectName) ??
    present?.project ??
    parseOption("without --project, STORAGE", storage, projectName);
  const kept = !replace && present?.project === project ? present : null;
  const { clusterId } = kept ?? (await ask(options, "GET /v1/overview"));
  await requireOwnProject(configDir, storage, { clusterId, project });
  if (kept !== null) return kept;
  const isNamed = options.project !== undefined;
  if (!exists && !isNamed) await refuseOthersProject(options, project);
  // The disks of a storage that exists are somewhere, and a guessed project would hide them.
  const isKnown = !exists || present?.clusterId === clusterId;
  if (!isKnown && !(isNamed && (await hasProject(options, project)))) {
    const message = `the disks of storage ${storage} may be in another project or cluster; name a project of this cluster with --project, or give --token-file`;
    throw new CommandError(exitCode.notFound, message);
  }
  return makeToken(options, project);
}

/** Every node gets the token, which can destroy all volumes of the project. */
async function refuseOthersProject(options: AdminOptions, project: string): Promise<void> {
  const { items } = await ask(options, "GET /v1/volumes");
  const other = items.find((volume) => volume.project === project && volume.guest === undefined);
  if (other === undefined) return;
  const message = `project ${project} has volumes that are not Proxmox's, such as ${other.name}; choose another name, or give --project ${project} to share it`;
  throw new CommandError(exitCode.conflict, message);
}

/** A damaged file counts as none, so that it can be replaced. */
function presentToken(configFolder: string, storage: string): Promise<TokenFile | null> {
  return readTokenFile(tokenPathOf(configFolder, storage)).catch(() => null);
}

/** A wrong token must not replace one that works. */
async function workingToken(path: string): Promise<TokenFile> {
  const text = readPrivateFile(path);
  if (text === null) throw new UsageError(`--token-file ${path} does not exist`);
  const file = parseTokenFile(text, path);
  const reply = await tokenClient(file)("GET /v1/projects/{name}", { name: file.project });
  if (reply.ok) return file;
  const message = `the token in ${path} does not work: ${reply.fault.message}`;
  throw new CommandError(exitOfFault(reply.fault), message);
}

/** A storage may move to another cluster, as after a disaster, but its disks' names stay. */
async function requireOwnProject(configFolder: string, storage: string, wanted: Place) {
  for (const name of (await storageTypes(configFolder)).keys()) {
    const { project, clusterId } = (await presentToken(configFolder, name)) ?? {};
    const isSame = project === wanted.project;
    const clashes =
      name === storage ? project && !isSame : isSame && clusterId === wanted.clusterId;
    const message = `storage ${name} has its disks in project ${project}; each storage keeps a project of its own, so choose another, or run \`pvesm remove ${name}\` first`;
    if (clashes) throw new CommandError(exitCode.conflict, message);
  }
}

async function hasProject(options: AdminOptions, project: string): Promise<boolean> {
  return (await ask(options, "GET /v1/projects")).items.some(({ name }) => name === project);
}

async function makeToken(options: TokenOptions, project: string): Promise<TokenFile> {
  const name = tokenNameOf(project);
  const hasToken = (await ask(options, "GET /v1/api-tokens")).items.some((it) => it.name === name);
  if (hasToken && !options.replace) {
    const message = `project ${project} has a token for Proxmox already, and two clusters of Proxmox would destroy each other's disks; revoke that token with --replace if no other Proxmox uses it, or else choose another project`;
    throw new CommandError(exitCode.conflict, message);
  }
  if (!(await hasProject(options, project))) {
    await ask(options, "POST /v1/projects", { name: project, copiesMax });
  }
  const fields = { name, role: "operator", project, replace: hasToken || undefined } as const;
  return { ...(await newTokenFile(options, fields)), project };
}
