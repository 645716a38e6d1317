import { existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { z } from "zod";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import type { Brick } from "../../../../control/api/resources/cluster-resources.ts";
import { bricksText as bricksNamed } from "../../../../control/state/counted-text.ts";
import { failureDomain, machineName } from "../../../../control/state/values.ts";
import { CommandError, exitCode, exitToRestart } from "../../../exit-codes.ts";
import { shellUnit } from "../../../linux/brick-units.ts";
import { installationHere } from "../../../linux/installation-io.ts";
import { installedBricks, missingBrickText } from "../../../linux/installed-bricks-io.ts";
import { recordOwnDisk, refuseBareMountPoint } from "../../bootstrap/brick-record-io.ts";
import { budgetInContainer, requireOutsideImage } from "../../bootstrap/container-io.ts";
import type { BrickOptions, RunningBrick } from "../../command-line/brick-options.ts";
import { configuredOptions } from "../../command-line/configuration.ts";
import {
  addressSchema,
  brickNumberSchema,
  capacitySchema,
  deviceClassSchema,
  logLevelSchema,
  memoryOption,
  parseOption,
  parseOptional,
  reachedAddressSchema,
  subnetSchema,
  switchSchema,
  UsageError,
} from "../../command-line/options.ts";
import { ignoresHangup, logText, sayLine } from "../../command-line/output-io.ts";
import {
  type ProxyOptions,
  publicUrlOption,
  reverseProxyOf,
  trustedProxyOption,
} from "../../command-line/proxy-options.ts";
import { switchableLog } from "../../command-line/severity.ts";
import {
  type SitePortOptions,
  siteAdvertiseOption,
  siteListenOption,
  sitePortOf,
} from "../../command-line/site-options.ts";
import {
  expectedCapacityBytes,
  noBrickIn,
  readIdentity,
} from "../../data-folder/brick-identity-io.ts";
import { requireOwnFolder } from "../../data-folder/folder-owner-io.ts";
import { recoveryKeyOption } from "../../keys/recovery-key-io.ts";
import { saveCompiledCode } from "../../runtime/compiled-code-io.js";
import { beginWithin } from "../../runtime/memory-exec-io.ts";
import { StopDeadline } from "../../runtime/stop-deadline-io.ts";
import { collectWhenIdle, trimNearBudget } from "../../runtime/unused-memory.ts";
import { requireMachine } from "../../server/machine-needs-io.ts";
import { pidFileIn, takePidFile } from "../../server/pid-file-io.ts";
import { requireSpace, withStartSpace } from "../../server/start-space-io.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "../admin.ts";
import { bricksText } from "../status.ts";
import { pinsEndedText } from "../volumes/volume-pin.ts";
import { waitForJob } from "../wait-for-job.ts";
import { addRestart } from "./restart.ts";
import { pausingText } from "./upgrade-plan.ts";

const tokenLookEveryMs = 20;

export interface BrickCommandOptions extends ProxyOptions, SitePortOptions {
  data?: string;
  config?: string;
  index?: string;
  listen?: string;
  portal?: string;
  announce?: string;
  api?: string;
  capacity?: string;
  memory?: string;
  domain?: string;
  deviceClass?: string;
  machine?: string;
  masterKeyFile?: string;
  recoveryKeyFile?: string;
  peer?: string[];
  peerEncryption?: string;
  logLevel?: string;
  join?: string;
  tokenFile?: string;
  spare?: boolean;
  witness?: true;
  supervised?: boolean;
  bootstrap?: true;
  kubernetes?: string;
  domainLabel?: string;
}

export const peerEncryptionOption = [
  "--peer-encryption <on|off>",
  "encrypt traffic between bricks; repeat it at every start (default: on, but off on loopback)",
] as const;

export const logLevelOption = [
  "--log-level <LEVEL>",
  "error, warn, info, or debug, which also prints the traces (default: info)",
] as const;

export const deviceClassOption = [
  "--device-class <CLASS>",
  "ssd, hdd, or auto, which asks the kernel at each start (default: auto)",
] as const;

/** Adds the options that a brick remembers. */
export function withBrickOptions(command: Command): Command {
  return command
    .option("--data <DIR>", "data directory of the brick (required)")
    .option("--listen <HOST:PORT>", "address for traffic between bricks (required for a new brick)")
    .option(
      "--portal <HOST:PORT>",
      "address where hosts log in; 0.0.0.0 or [::]: all addresses (required for a new brick)",
    )
    .option(
      "--announce <HOST:PORT>",
      "portal address that discovery reports, if hosts reach it by another one",
    )
    .option(
      "--api <HOST:PORT>",
      "address of the dashboard and the API, /metrics and /health (required for a new brick)",
    )
    .option(
      "--capacity <SIZE>",
      "space that the brick offers, at least 256MiB (default: 80% of the free space)",
    )
    .option(
      "--domain <NAME>",
      "failure domain, such as a rack; copies go to different ones (default: its machine)",
    )
    .option(...deviceClassOption);
}

export function brickOptions(given: BrickCommandOptions): BrickOptions {
  const { data } = given;
  if (data === undefined) throw new UsageError("--data DIR is missing");
  if ((given.join === undefined) !== (given.tokenFile === undefined)) {
    throw new UsageError("--join HOST:PORT and --token-file FILE belong together");
  }
  const { witness } = given;
  const spare = given.spare === true;
  if (spare && witness) throw new UsageError("--spare and --witness exclude each other");
  if ((spare || (witness && given.kubernetes === undefined)) && given.join === undefined) {
    const option = spare ? "--spare" : "--witness";
    throw new UsageError(`${option} belongs to --join: only a new brick can be one`);
  }
  const role = { spare, ...(witness && { witness }) };
  const address = parseOptional("--join", given.join, reachedAddressSchema);
  const capacityBytes = parseOptional("--capacity", given.capacity, capacitySchema);
  const bootstrap = bootstrapOf(given);
  const logLevel = parseOption("--log-level", given.logLevel ?? "info", logLevelSchema);
  const isMemoryGiven = given.memory !== undefined;
  const budget = memoryOption(given.memory, () => capacityBytes ?? expectedCapacityBytes(data, 1));
  return {
    dataFolder: data,
    indexFolder: given.index,
    listen: parseOptional("--listen", given.listen, subnetSchema.pipe(reachedAddressSchema)),
    portal: parseOptional("--portal", given.portal, subnetSchema.pipe(addressSchema)),
    announce: parseOptional("--announce", given.announce, addressSchema),
    api: parseOptional("--api", given.api, subnetSchema.pipe(addressSchema)),
    proxy: reverseProxyOf(given),
    site: sitePortOf(given),
    capacityBytes,
    memoryBytes: bootstrap || isMemoryGiven ? budgetInContainer(budget, isMemoryGiven) : budget,
    domain: parseOptional("--domain", given.domain, failureDomain),
    deviceClass: parseOptional("--device-class", given.deviceClass, deviceClassSchema),
    ...(given.machine !== undefined && {
      machine: parseOption("--machine", given.machine, machineName),
    }),
    peers: (given.peer ?? []).map((text) => parseOption("--peer", text, reachedAddressSchema)),
    join: address === null ? null : { address, token: { file: given.tokenFile! }, ...role },
    encrypt: parseOptional("--peer-encryption", given.peerEncryption, switchSchema),
    init: false,
    ...(bootstrap && { bootstrap }),
    masterKeyFile: given.masterKeyFile ?? null,
    recoveryKeyFile: given.recoveryKeyFile,
    ...switchableLog(logLevel, (line, level) => sayLine(logText(line, level), process.stderr)),
  };
}

const releaseName = z
  .string()
  .regex(/^[a-z0-9][a-z0-9.-]{0,62}$/, "is not a name in Kubernetes, such as endisk");

const labelName = z
  .string()
  .regex(/^(?:[a-z0-9.-]+\/)?[\w.-]+$/, "is not a label, such as topology.kubernetes.io/zone");

function bootstrapOf(given: BrickCommandOptions): BrickOptions["bootstrap"] {
  const kubernetes = parseOptional("--kubernetes", given.kubernetes, releaseName);
  if (kubernetes !== null) {
    const needed = ["bootstrap", "machine", "listen"] as const;
    const missing = needed.find((option) => given[option] === undefined);
    if (missing !== undefined) throw new UsageError(`--kubernetes needs --${missing}`);
    if (given.join !== undefined)
      throw new UsageError("--kubernetes and --join exclude each other");
  }
  const domainLabel = parseOptional("--domain-label", given.domainLabel, labelName);
  if (domainLabel !== null && (kubernetes === null || given.domain !== undefined)) {
    throw new UsageError("--domain-label needs --kubernetes, and excludes --domain");
  }
  return given.bootstrap && { kubernetes, domainLabel, witness: given.witness === true };
}

/** Options on the command line override those in the file of --config. */
export function configuredBrickOptions(given: BrickCommandOptions): BrickOptions {
  const { config: path, data } = given;
  if (path === undefined || data === undefined) return brickOptions(given);
  const configured = configuredOptions({ path, text: readFileSync(path, "utf8") }, data);
  try {
    return brickOptions({ ...configured, ...given });
  } catch (error) {
    throw error instanceof UsageError ? new UsageError(`${error.message} (see ${path})`) : error;
  }
}

type CanStopOptions = AdminOptions & { wholeMachine?: boolean };
type DrainOptions = AdminOptions & { cancel?: boolean; wait?: boolean };
type RemoveOptions = AdminOptions & { lost?: boolean; acceptLoss?: boolean; wait?: boolean };

const brickHelp = `
Examples:
  endisk brick --data /srv/endisk    runs the brick in this folder
  endisk brick list                  lists the bricks of the cluster

A new brick joins a cluster with a token that \`endisk join-token\` has printed there:
  endisk brick --data /srv/endisk --listen 10.0.0.2:3320 --portal 10.0.0.2:3260 \\
    --api 10.0.0.2:3280 --join 10.0.0.1:3280 --token-file join.token

A subnet stands for this machine's address in it, as in --listen 10.1.0.0/24:3320.`;

export function addBrick(endisk: Command): void {
  const brick = withBrickOptions(
    endisk
      .command("brick")
      .usage("--data DIR [options]\n       endisk brick list|show|can-stop|use|drain|remove ...")
      .enablePositionalOptions(),
  )
    .option(
      "--memory <SIZE>",
      "memory budget of the process; repeat it at every start (default: by the machine's memory and the capacity)",
    )
    .option(
      "--master-key-file <FILE>",
      "file with the key (32 bytes or 64 hex digits) that encrypts volume keys (default: the brick makes its own)",
    )
    .option(...recoveryKeyOption)
    .option(
      "--machine <NAME>",
      "its machine, where END cannot tell, as in LXC; repeat it at every start",
    )
    .option("--config <FILE>", "file with further options, such as /etc/endisk/endisk.conf")
    .option("--index <DIR>", "move the index to this folder, on flash; the brick remembers it")
    .option(
      "--peer <HOST:PORT...>",
      "--listen addresses of other bricks, if they changed while the cluster was down",
    )
    .option(...peerEncryptionOption)
    .option(...logLevelOption)
    .option(...publicUrlOption)
    .option(...trustedProxyOption)
    .option(...siteListenOption)
    .option(...siteAdvertiseOption)
    .option("--join <HOST:PORT>", "API address of any brick of the cluster to join")
    .option("--token-file <FILE>", "file with a token that `endisk join-token` printed")
    .option("--bootstrap", "if the folder never had a brick: create a cluster, unless it can join")
    .option(
      "--kubernetes <NAME>",
      "with --bootstrap, in a pod of the Helm release NAME: find the cluster by the Secret NAME-cluster",
    )
    .option("--domain-label <NAME>", "with --kubernetes: the node's label that gives --domain")
    .option("--spare", "stay empty until a brick is rebuilt, or writes need a second copy")
    .option("--witness", "only vote: never store data, and open no portal")
    .option(
      "--supervised",
      "for supervisors: wait for the token file, ignore Ctrl-C, stop when standard input ends",
    )
    .addHelpText("after", brickHelp)
    .action(async (given: BrickCommandOptions) => {
      await runBrick(configuredBrickOptions(given), given.supervised === true);
    });

  withClusterOptions(brick.command("list").description("List the bricks")).action(
    (options: AdminOptions) =>
      askAndPrint(options, "GET /v1/bricks", {}, ({ items }) => bricksText(items)),
  );
  withClusterOptions(brick.command("show <NUMBER>").description("Show one brick")).action(
    async (given: string, options: AdminOptions) => {
      const number = parseOption("NUMBER", given, brickNumberSchema);
      await askAndPrint(options, "GET /v1/bricks/{number}", { number }, detailText);
    },
  );
  withClusterOptions(
    brick
      .command("can-stop <NUMBER>")
      .description(
        "Say whether redundant volumes stay served if a brick stops now; exit code 8 if not",
      ),
  )
    .option("--whole-machine", "together with all other bricks of its machine, as for a reboot")
    .action(canStop);
  addRestart(brick);
  withClusterOptions(
    brick
      .command("drain <NUMBER>")
      .description("Move all data off a brick, so that it can be removed"),
  )
    .option("--wait", "show the progress, and end once the brick can be removed")
    .option("--cancel", "stop a drain: the brick stays, and takes data again")
    .action(drain);
  withClusterOptions(
    brick.command("use <NUMBER>").description("Let a spare brick take data now"),
  ).action(async (given: string, options: AdminOptions) => {
    const number = parseOption("NUMBER", given, brickNumberSchema);
    await askAndPrint(options, "POST /v1/bricks/{number}/use", { number }, (used) =>
      bricksText([used]),
    );
  });
  withClusterOptions(
    brick.command("remove <NUMBER>").description("Remove a brick that is drained or lost for good"),
  )
    .option("--lost", "the brick will not come back: rebuild its copies from other bricks")
    .option("--accept-loss", "with --lost: even if no other brick has some of its data")
    .option("--wait", "with --lost: show the progress, and end once its copies are rebuilt")
    .action(remove);
}

async function canStop(given: string, options: CanStopOptions): Promise<void> {
  const number = parseOption("NUMBER", given, brickNumberSchema);
  const machine = options.wholeMachine === true;
  const reply = await ask(options, "GET /v1/bricks/{number}/can-stop", { number, machine });
  const served = reply.pausing.length > 0 ? pausingText(reply.pausing) : "all volumes stay served";
  const verdict = reply.canStop ? `can stop: ${served}` : "cannot stop now:";
  const reasons = reply.reasons.map((reason) => `\n  ${reason}`).join("");
  print(options, reply, () => `${bricksNamed(reply.bricks)} ${verdict}${reasons}`);
  if (!reply.canStop) process.exitCode = exitCode.unhealthy;
}

async function drain(given: string, options: DrainOptions): Promise<void> {
  const number = parseOption("NUMBER", given, brickNumberSchema);
  const { cancel = false, wait = false } = options;
  const value = await ask(options, "POST /v1/bricks/{number}/drain", { number, cancel });
  if (!wait) {
    const next = cancel ? "" : "\n\n`endisk status --watch` shows how far it is";
    print(options, value, () => `${bricksText([value])}${next}`);
    return;
  }
  const now = await waitForJob(options, number);
  if (now?.status !== "draining") {
    const message = `brick ${number} was not drained: it is ${now?.status ?? "removed"} now`;
    throw new CommandError(exitCode.conflict, message);
  }
  print(options, now, () => `brick ${number} is drained: \`endisk brick remove ${number}\``);
}

async function remove(given: string, options: RemoveOptions): Promise<void> {
  const number = parseOption("NUMBER", given, brickNumberSchema);
  const { lost = false, acceptLoss = false, wait = false } = options;
  if (acceptLoss && !lost) throw new UsageError("--accept-loss belongs to --lost");
  if (wait && !lost) throw new UsageError("--wait belongs to --lost: a drained brick goes at once");
  const { items: volumes } = await ask(options, "GET /v1/volumes");
  const value = await ask(options, "POST /v1/bricks/{number}/remove", { number, lost, acceptLoss });
  if (wait) await waitForJob(options, number);
  const next = lost && !wait ? "; `endisk status --watch` shows how its copies are rebuilt" : "";
  print(options, value, () => `brick ${number} is removed${next}${pinsEndedText(volumes, number)}`);
}

function detailText(brick: Brick): string {
  const { boot, peerAddress, shards, chunks } = brick;
  const lines = [bricksText([brick]), "", `boot    ${boot}`, `peers   ${peerAddress}`];
  if (shards === undefined || chunks === undefined) return lines.join("\n");
  return [
    ...lines,
    `map     leads ${shards.led} shards, replica of ${shards.replicas}, candidate in ${shards.candidates}`,
    `chunks  ${chunks.count} stored, ${sizeText(chunks.bytes)}`,
    `dedup   ${chunks.dedupHits} duplicate chunks, ${sizeText(chunks.dedupBytes)} saved`,
  ].join("\n");
}

/** Refuses to start a brick of `endisk setup` without its disk, or as root. */
function checkInstalledBrick({ dataFolder, join }: BrickOptions): void {
  const folder = existsSync(dataFolder) ? realpathSync(dataFolder) : resolve(dataFolder);
  if (!installedBricks().includes(folder)) return;
  if (readIdentity(folder) === null && join === null)
    throw new UsageError(missingBrickText(folder));
  if (process.getuid?.() !== 0 || statSync(folder).uid === 0) return;
  const why = "as root it would leave files that its service cannot open";
  throw new UsageError(`start this brick with \`systemctl start ${shellUnit(folder)}\`: ${why}`);
}

/** Runs a brick until it is told to stop. */
async function runBrick(options: BrickOptions, supervised: boolean): Promise<void> {
  requireMachine();
  beginWithin(options.memoryBytes);
  process.on("SIGUSR1", () => options.toggleDebug?.());
  const { reportToServiceManager } = await import("../../../linux/service-manager-io.ts");
  const service = reportToServiceManager();
  const { dataFolder, log } = options;
  checkInstalledBrick(options);
  requireOutsideImage(dataFolder);
  if (readIdentity(dataFolder) === null) {
    requireOwnFolder(dataFolder);
    // These checks come before the first file, because the folder may be a bare mount point.
    if (!options.bootstrap?.kubernetes) refuseBareMountPoint(dataFolder);
    if (options.bootstrap === undefined && options.join === null) throw noBrickIn(dataFolder);
    requireSpace(dataFolder, 1);
  }
  const pidFile = await withStartSpace(dataFolder, log, () => takePidFile(pidFileIn(dataFolder)));
  let exit: number = exitCode.done;
  let deadline: StopDeadline;
  try {
    const restartAsked = Promise.withResolvers<string>();
    const stopAsked = Promise.race([stopRequest(supervised), restartAsked.promise]);
    const restart = () => {
      exit = exitToRestart;
      restartAsked.resolve("it was asked to restart");
    };
    const installation = installationHere(restart, supervised);
    const { startBrick } = await import("../../server/brick-process.ts");
    const start = async () => {
      const token = readIdentity(dataFolder) === null ? options.join?.token : undefined;
      if (supervised && token !== undefined && "file" in token) await tokenGiven(token.file);
      return withBootstrap(options, (completed) => startBrick(completed, installation));
    };
    const started = await Promise.race([start(), stopAsked.then(() => null)]);
    if (started === null) deadline = new StopDeadline(log);
    else {
      const brick: RunningBrick = started;
      service.ready(brick.statusLine);
      saveCompiledCode();
      collectWhenIdle();
      trimNearBudget(options.memoryBytes);
      const why = await stopAsked;
      deadline = new StopDeadline(log);
      options.log(`brick ${brick.number} stops: ${why}`, "info");
      service.stopping();
      await brick.stop(deadline);
    }
  } finally {
    // Keep the folder locked until exit: an interrupted start-up may still be writing to it.
    pidFile.endWithProcess();
  }
  // Exit explicitly, or open connections or an interrupted start-up could keep the process alive.
  // Aborting a start-up is safe, because it is no worse than a crash.
  deadline.exit(exit);
}

/** Starts a brick, with the steps that --bootstrap and --kubernetes add before and after. */
async function withBootstrap(
  options: BrickOptions,
  start: (options: BrickOptions) => Promise<RunningBrick>,
) {
  if (options.bootstrap === undefined) {
    const brick = await start(options);
    recordOwnDisk(options.dataFolder);
    return brick;
  }
  const { kubernetes } = options.bootstrap;
  if (kubernetes === null) {
    await (await import("../../bootstrap/bootstrap-io.ts")).bootstrap(options);
    return start(options);
  }
  const { startInPod } = await import("../../kubernetes/pod-start-io.ts");
  return startInPod(options, kubernetes, start);
}

/** Waits for the join token. The supervisor writes it when it is this brick's turn to join. */
async function tokenGiven(tokenFile: string): Promise<void> {
  const isWritten = () => (statSync(tokenFile, { throwIfNoEntry: false })?.size ?? 0) > 0;
  while (!isWritten()) await sleep(tokenLookEveryMs);
}

/** Resolves with the reason when the brick is asked to stop. */
function stopRequest(supervised: boolean): Promise<string> {
  return new Promise((resolve) => {
    process.on("SIGTERM", () => resolve("SIGTERM"));
    process.on("SIGINT", () => {
      if (!supervised) resolve("SIGINT");
    });
    process.on("SIGHUP", () => {
      if (!supervised && !ignoresHangup()) resolve("its terminal was closed");
    });
    if (supervised) {
      process.stdin.resume();
      process.stdin.on("end", () => resolve("its supervisor is gone"));
      process.stdin.on("error", () => resolve("its supervisor is gone"));
    }
  });
}
