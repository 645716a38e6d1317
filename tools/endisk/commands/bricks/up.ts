import { existsSync, mkdirSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import { memoryRuntime } from "../../../../brick/memory/memory-budget.ts";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { addressText, isLoopback, isWildcard } from "../../../../brick/rpc/address.ts";
import { writePrivateFile } from "../../../../control/api/api-secret-io.ts";
import type { Api } from "../../../../control/api/client/api-call.ts";
import { apiClient } from "../../../../control/api/client/api-client-io.ts";
import type { Status } from "../../../../control/api/resources/cluster-resources.ts";
import { votersWanted } from "../../../../control/planning/voters.ts";
import { bricksText, counted } from "../../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { refuseBareMountPoint } from "../../bootstrap/brick-record-io.ts";
import { requireOutsideImage } from "../../bootstrap/container-io.ts";
import { findCluster, upFolderDefault } from "../../client/find-cluster-io.ts";
import { startingBricks } from "../../client/starting-bricks-io.ts";
import type { BrickOptions } from "../../command-line/brick-options.ts";
import { endpointAfter, outerHost } from "../../command-line/options.ts";
import { sayLine as say } from "../../command-line/output-io.ts";
import {
  proxyArgs,
  publicUrlOption,
  trustedProxyOption,
} from "../../command-line/proxy-options.ts";
import {
  siteAdvertiseOption,
  siteListenOption,
  sitePortArgs,
} from "../../command-line/site-options.ts";
import {
  establishIdentity,
  offeredBytes,
  readIdentity,
  requireUnlocked,
} from "../../data-folder/brick-identity-io.ts";
import { requireOwnFolder } from "../../data-folder/folder-owner-io.ts";
import { requireFree } from "../../data-folder/free-address-io.ts";
import {
  isNewCluster,
  markNewCluster,
  unmarkNewCluster,
} from "../../data-folder/new-cluster-io.ts";
import { firstRecoveryKeyNotice, recoveryKeyOption } from "../../keys/recovery-key-io.ts";
import { endiskCommand, shellWord } from "../../runtime/program-path-io.ts";
import { isNotYetThere } from "../../server/late-listener-io.ts";
import { requireMachine } from "../../server/machine-needs-io.ts";
import { pidFileHolder, pidFileIn } from "../../server/pid-file-io.ts";
import { requireSpace, withStartSpace } from "../../server/start-space-io.ts";
import { ownerLink, publishedOwnerLink } from "../../up/owner-link.ts";
import { SupervisorLink } from "../../up/supervisor-link-io.ts";
import { type Patience, patiently, provideVolumes } from "../../up/wanted-volumes-io.ts";
import { logLevelOption, peerEncryptionOption } from "./brick.ts";
import {
  addressOf,
  apiOf,
  brickFolder,
  brickNumbers,
  bricksDefault,
  listenPortDistance,
  newBricks,
  type UpCommandOptions,
  type UpPlan,
  upPlan,
} from "./up-plan.ts";

/** After this time, `endisk up` prints how to connect even if some bricks are not ready. */
const readyWaitMsMax = 60_000;
const bricksGoneMsMax = 30_000;
const joinWaitMsMax = 60_000;
/** How long to wait for a brick that is starting. On a busy machine that can be very slow. */
const startMsMax = 30 * 60_000;
/** How long to wait for full replication once all bricks serve. */
const wholeWaitMsMax = 20_000;

const log = (line: string) => say(line);

const upHelp = `
Addresses are those of brick 1; each further brick uses the next port.
A line that begins with \`endisk ready\` is printed once hosts can log in.

Examples:
  endisk up                            three bricks, and the volume disk0 of 1TiB
  endisk up --volume db:200GiB         with a volume of your own
  endisk up --portal 10.0.0.1:3260     for hosts on other machines`;

export function addUp(endisk: Command): void {
  endisk
    .command("up")
    .option(
      "--data <DIR>",
      "data directory; brick k keeps its data in DIR/brick-k",
      upFolderDefault,
    )
    .option("--index <DIR>", "move the index of brick k to DIR/brick-k, on flash; it is remembered")
    .option("--bricks <N>", `number of bricks (default: ${bricksDefault}, or as many as DIR has)`)
    .option(
      "--portal <HOST:PORT>",
      "address where hosts log in; 0.0.0.0 or [::]: all addresses",
      "127.0.0.1:3260",
    )
    .option(
      "--announce <HOST:PORT>",
      "portal address that discovery reports, if hosts reach it by another one",
    )
    .option(
      "--api <HOST:PORT>",
      "address of the dashboard and the API, /metrics and /health",
      "127.0.0.1:3280",
    )
    .option(
      "--listen <HOST:PORT>",
      `address for traffic between bricks (default: port of --api + ${listenPortDistance})`,
    )
    .option(
      "--volume <NAME:SIZE...>",
      "volumes to create, or to grow if they are smaller (default: disk0:1TiB in a new cluster)",
    )
    .option(
      "--capacity <SIZE>",
      "space that each brick offers, at least 256MiB (default: unchanged; new bricks share 80% of the free space)",
    )
    .option(
      "--memory <SIZE>",
      "memory budget of each brick (default: by the machine's memory and the capacity)",
    )
    .option("--encrypt", "encrypt the volumes that are created")
    .option(
      "--master-key-file <FILE>",
      "file with the key (32 bytes or 64 hex digits) that encrypts volume keys (default: each brick makes its own)",
    )
    .option(...recoveryKeyOption)
    .option(...peerEncryptionOption)
    .option(...logLevelOption)
    .option(...publicUrlOption)
    .option(...trustedProxyOption)
    .option(...siteListenOption)
    .option(...siteAdvertiseOption)
    .option("--no-restart", "do not restart bricks that die")
    .addOption(new Option("--supervised").hideHelp())
    .addHelpText("after", upHelp)
    .action(async (given: UpCommandOptions) => {
      await up(upPlan(given));
    });
}

/** Starts the cluster and exits; the supervisor keeps the bricks running. */
async function up(plan: UpPlan): Promise<void> {
  requireMachine();
  const supervisor = new SupervisorLink();
  const newCount = newBricks(plan).length;
  if (newCount > 0) {
    requireOutsideImage(plan.folder);
    for (const number of newBricks(plan)) refuseBareMountPoint(brickFolder(plan, number));
    requireSpace(plan.folder, newCount);
  }
  const pidFile = join(plan.folder, "endisk.pid");
  await withStartSpace(brickFolder(plan, 1), log, () => supervisor.take(pidFile));
  for (const number of brickNumbers(plan)) requireOwnFolder(brickFolder(plan, number));
  if (plan.indexFolder !== null) requireOwnFolder(plan.indexFolder);
  await bricksGone(plan);
  unlockBricks(plan);
  await checkFree(plan, newCount === 0);
  const { restart, memoryBytes } = plan;
  supervisor.begin({ restart, runtime: memoryRuntime(memoryBytes) });
  await run(plan, supervisor);
  process.exit(exitCode.done);
}

/** Throws only if all folders stay locked. That of a removed brick must not stop the others. */
function unlockBricks(plan: UpPlan): void {
  const old = brickNumbers(plan).filter((number) => !newBricks(plan).includes(number));
  const errors = old.flatMap((number) => {
    const folder = brickFolder(plan, number);
    try {
      requireUnlocked(folder, readIdentity(folder)!, plan.recoveryKeyFile);
      return [];
    } catch (error) {
      return [error];
    }
  });
  if (old.length > 0 && errors.length === old.length) throw errors[0];
}

/** Waits for bricks whose supervisor was killed: they may still be stopping. */
async function bricksGone(plan: UpPlan): Promise<void> {
  const until = performance.now() + bricksGoneMsMax;
  for (let number = 1; number <= plan.brickCount; number += 1) {
    const folder = brickFolder(plan, number);
    for (let told = false; ; told = true) {
      const holder = pidFileHolder(pidFileIn(folder));
      if (holder === null) break;
      if (performance.now() > until) {
        throw new CommandError(exitCode.inUse, `${folder} is in use by ${holder}`);
      }
      if (!told) say(`waiting for ${holder} to release ${folder}`);
      await sleep(100);
    }
  }
}

/**
 * Checks that all addresses are free, to report a conflict before any brick starts. An address that
 * this machine lacks is an error for a new brick. An existing brick waits for it to appear.
 */
async function checkFree(plan: UpPlan, mayWait: boolean): Promise<void> {
  for (const range of [plan.portal, plan.api, plan.listen, plan.site?.listen ?? []].flat()) {
    for (let by = 0; by < plan.brickCount; by += 1) {
      await requireFree(endpointAfter(range, by)).catch((error) => {
        if (!mayWait || !isNotYetThere(error)) throw error;
      });
    }
  }
}

async function run(plan: UpPlan, supervisor: SupervisorLink): Promise<void> {
  const numbers = brickNumbers(plan);
  const fresh = newBricks(plan);
  const capacityBytes = plan.capacityBytes ?? offeredBytes(plan.folder, Math.max(1, fresh.length));
  const first = brickFolder(plan, 1);
  if (fresh.includes(1)) {
    const options: BrickOptions = {
      dataFolder: first,
      listen: addressText(plan.listen),
      portal: addressText(plan.portal),
      announce: addressText(plan.announce),
      api: addressText(plan.api),
      capacityBytes,
      memoryBytes: plan.memoryBytes,
      domain: null,
      peers: [],
      encrypt: plan.encryptPeers,
      join: null,
      init: true,
      masterKeyFile: plan.masterKeyFile,
      log,
    };
    const made = await withStartSpace(first, log, () => {
      markNewCluster(first);
      return establishIdentity(options);
    });
    say(
      `new cluster in ${resolve(plan.folder)}: ${counted(plan.brickCount, "brick")} of ${sizeText(capacityBytes)}`,
    );
    const notice = await firstRecoveryKeyNotice(first, made.secret);
    for (const line of notice.split("\n")) say(line);
  } else {
    say(`cluster in ${resolve(plan.folder)}: ${counted(plan.brickCount, "brick")}`);
  }
  const joining = fresh.filter((number) => number !== 1);
  for (const number of numbers) {
    if (joining.includes(number)) continue;
    supervisor.start(number, brickArgs(plan, number, plan.capacityBytes));
  }
  const { secret, otherSecrets = [] } = findCluster({ data: plan.folder });
  const clientOf = (bricks: readonly number[]) => {
    const addresses = bricks.map((number) => apiOf(plan, number));
    const folders = bricks.map((number) => brickFolder(plan, number));
    const isStarting = startingBricks(folders, startMsMax, say);
    return apiClient({ addresses, secret, otherSecrets, isStarting });
  };
  const anyBrick = clientOf(numbers);
  for (const number of joining) await startJoining(plan, supervisor, number, capacityBytes);
  // One at a time, so that DIR/brick-k gets the number k.
  for (const number of joining) await addBrick(plan, supervisor, anyBrick, number);
  const removed = await removedBricks(plan, supervisor, anyBrick);
  const members = numbers.filter((number) => !removed.includes(number));
  // Do not call removed bricks: they take seconds to answer, and then only with an error.
  const api = clientOf(members);
  const volume = await provideVolumes(api, {
    volumes: plan.volumes,
    isDefault: plan.isDefaultVolume,
    isNewCluster: isNewCluster(first),
    copies: Math.min(2, members.length),
    encrypt: plan.encrypt,
    ...patienceFor(plan, supervisor),
    say,
  });
  unmarkNewCluster(first);
  const missing = await waitReady(plan, supervisor, members);
  if (missing.length === 0) await waitFullyReplicated(api);
  // Stop removed bricks only now, after they could learn of their removal and destroy their keys.
  for (const number of removed) dropRemoved(plan, supervisor, number);
  announce(plan, { volume, link: await dashboardLink(plan, api) }, members, missing);
}

/**
 * On a busy machine, a brick may take minutes to answer at all. It counts as starting as long as it
 * has not died, unless it is a new one that waits for its join token.
 */
function patienceFor(plan: UpPlan, supervisor: SupervisorLink): Patience {
  const sinceMs = performance.now();
  const isStarting = async () => {
    if (performance.now() - sinceMs > startMsMax) return false;
    const members = supervisor.unbroken().filter((one) => readIdentity(brickFolder(plan, one)));
    return (await Promise.all(members.map((one) => isHealthy(plan, one)))).includes(null);
  };
  return { waitMsMax: readyWaitMsMax, isStarting };
}

/** A login link, if it is known where the user's browser reaches the dashboard. */
async function dashboardLink(plan: UpPlan, api: Api): Promise<string | null> {
  if (isLoopback(plan.api.host) || plan.proxy.publicUrl !== undefined) return ownerLink(api);
  // A container listens on all its addresses, and --announce says where its ports are published.
  const isPublished = [plan.api, plan.portal].every(({ host }) => isWildcard(host));
  const { host } = plan.announce;
  return isPublished && !isWildcard(host) ? publishedOwnerLink(api, host) : null;
}

/** The bricks that the cluster has removed, but whose folders are still there. */
async function removedBricks(
  plan: UpPlan,
  supervisor: SupervisorLink,
  api: Api,
): Promise<number[]> {
  const { items: bricks } = await patiently(patienceFor(plan, supervisor), () =>
    api("GET /v1/bricks"),
  );
  const present = bricks.filter(({ status }) => status !== "removed");
  const members = new Set(present.map(({ number }) => number));
  // Use the stored number: a replacement brick's number differs from its folder's.
  return brickNumbers(plan).filter(
    (number) => !members.has(readIdentity(brickFolder(plan, number))!.number),
  );
}

function dropRemoved(plan: UpPlan, supervisor: SupervisorLink, number: number): void {
  supervisor.drop(number);
  const folder = resolve(brickFolder(plan, number));
  // Folder brick-1 must stay: without it, `endisk up` cannot find the existing cluster.
  const advice =
    number === 1
      ? `keep its folder ${folder}, which \`endisk up\` needs to find the cluster`
      : `its folder ${folder} can be deleted`;
  say(`brick ${number} was removed from the cluster: ${advice}`);
}

function tokenFileOf(plan: UpPlan, number: number): string {
  return join(brickFolder(plan, number), "join.token");
}

/** With `capacityBytes` null, an existing brick keeps its capacity. */
function brickArgs(plan: UpPlan, number: number, capacityBytes: number | null): string[] {
  const folder = brickFolder(plan, number);
  const args = ["brick", "--supervised", "--data", folder];
  args.push("--listen", addressOf(plan.listen, number), "--api", addressOf(plan.api, number));
  args.push("--portal", addressOf(plan.portal, number));
  args.push("--announce", addressOf(plan.announce, number));
  args.push("--memory", `${plan.memoryBytes}B`, ...proxyArgs(plan.proxy));
  args.push(...sitePortArgs(plan.site, number - 1));
  if (plan.indexFolder !== null) args.push("--index", join(plan.indexFolder, `brick-${number}`));
  if (plan.masterKeyFile !== null) args.push("--master-key-file", plan.masterKeyFile);
  if (plan.logLevel !== null) args.push("--log-level", plan.logLevel);
  if (plan.encryptPeers !== null) {
    args.push("--peer-encryption", plan.encryptPeers ? "on" : "off");
  }
  if (capacityBytes !== null) args.push("--capacity", `${capacityBytes}B`);
  if (readIdentity(folder) !== null) {
    // Pass the peers' current addresses, which may all have changed since the last start.
    const fresh = newBricks(plan);
    const others = brickNumbers(plan).filter((one) => one !== number && !fresh.includes(one));
    return [...args, ...others.flatMap((one) => ["--peer", addressOf(plan.listen, one)])];
  }
  return [...args, "--join", apiOf(plan, 1), "--token-file", tokenFileOf(plan, number)];
}

/** Starts a new brick early, so that it loads its code while it waits for its join token. */
async function startJoining(
  plan: UpPlan,
  supervisor: SupervisorLink,
  number: number,
  capacityBytes: number,
): Promise<void> {
  await withStartSpace(brickFolder(plan, number), log, () => {
    mkdirSync(brickFolder(plan, number), { recursive: true, mode: 0o700 });
    // Remove a token left by an interrupted start, or the brick would join out of turn.
    rmSync(tokenFileOf(plan, number), { force: true });
  });
  supervisor.start(number, brickArgs(plan, number, capacityBytes));
}

/** Gives a new brick its token, and waits until it is a member. */
async function addBrick(
  plan: UpPlan,
  supervisor: SupervisorLink,
  api: Api,
  number: number,
): Promise<void> {
  const tokenFile = tokenFileOf(plan, number);
  const made = await patiently(patienceFor(plan, supervisor), () =>
    api("POST /v1/join-tokens", { minutes: 10 }),
  );
  await withStartSpace(brickFolder(plan, number), log, () =>
    writePrivateFile(tokenFile, `${made.token}\n`),
  );
  const folder = brickFolder(plan, number);
  const sinceMs = performance.now();
  while (readIdentity(folder) === null) {
    const isRunning =
      supervisor.unbroken().includes(number) || pidFileHolder(pidFileIn(folder)) !== null;
    const waitMsMax = isRunning ? startMsMax : joinWaitMsMax;
    if (performance.now() - sinceMs > waitMsMax || !supervisor.isKept(number)) {
      throw new CommandError(
        exitCode.unavailable,
        `brick ${number} could not join; its messages above say why`,
      );
    }
    await sleep(50);
  }
  rmSync(tokenFile, { force: true });
  say(await joinedText(plan, patienceFor(plan, supervisor), api, number));
}

/** The message for a joined brick. Warns if its folder used to hold another brick's data. */
async function joinedText(
  plan: UpPlan,
  patience: Patience,
  api: Api,
  place: number,
): Promise<string> {
  const folder = brickFolder(plan, place);
  const { number } = readIdentity(folder)!;
  if (number === place) return `brick ${number} joined`;
  const { items: bricks } = await patiently(patience, () => api("GET /v1/bricks"));
  const peerAddress = addressOf(plan.listen, place);
  const missing = bricks.find(
    (brick) =>
      brick.peerAddress === peerAddress && brick.number !== number && brick.status !== "removed",
  );
  const joined = `brick ${number} joined in ${resolve(folder)}`;
  if (missing === undefined) return joined;
  const { number: old } = missing;
  return `${joined}, which was empty, but brick ${old} had its data there: if they are lost, \`endisk brick remove ${old} --lost\``;
}

/** Waits until every running brick serves hosts; returns those that do not. */
async function waitReady(
  plan: UpPlan,
  supervisor: SupervisorLink,
  numbers: readonly number[],
): Promise<number[]> {
  const until = performance.now() + readyWaitMsMax;
  let waiting = [...numbers];
  let told = performance.now();
  for (;;) {
    const checks = waiting.map(async (number) => ((await isReady(plan, number)) ? [] : [number]));
    waiting = (await Promise.all(checks)).flat();
    const hopeful = waiting.filter((number) => supervisor.isKept(number));
    if (hopeful.length === 0) {
      if (waiting.length < numbers.length) return waiting;
      throw new CommandError(exitCode.failed, "no brick is left running");
    }
    if (performance.now() > until && waiting.length < numbers.length) return waiting;
    if (performance.now() - told > 5_000) {
      told = performance.now();
      say(`waiting for ${bricksText(waiting)}`);
    }
    await sleep(100);
  }
}

/**
 * Waits until the cluster can survive the loss of any one brick, which "endisk ready" promises.
 * That requires all Raft voters and full replication.
 */
async function waitFullyReplicated(api: Api): Promise<void> {
  const until = performance.now() + wholeWaitMsMax;
  for (;;) {
    const reply = await api("GET /v1/status");
    if (reply.ok && isFullyReplicated(reply.value)) return;
    if (performance.now() > until) {
      say("some map shards still lack copies; `endisk status` shows the progress");
      return;
    }
    await sleep(50);
  }
}

function isFullyReplicated({ bricks, shards }: Status): boolean {
  const lasting = bricks.filter((brick) => brick.status === "up" || brick.status === "down");
  const voters = lasting.filter((brick) => brick.voter);
  return shards.healthy === shards.total && voters.length >= votersWanted(lasting.length);
}

async function isReady(plan: UpPlan, number: number): Promise<boolean> {
  return (await isHealthy(plan, number)) === true && existsSync(brickFolder(plan, number));
}

/** Null if the brick does not answer. */
async function isHealthy(plan: UpPlan, number: number): Promise<boolean | null> {
  try {
    const health = await fetch(`http://${apiOf(plan, number)}/health`, {
      signal: AbortSignal.timeout(2_000),
    });
    await health.body?.cancel();
    return health.ok;
  } catch {
    return null;
  }
}

/** Prints that the cluster is ready and how to use it. `volume` and `link` may be missing. */
function announce(
  plan: UpPlan,
  { volume, link }: { volume: string | null; link: string | null },
  numbers: readonly number[],
  missing: readonly number[],
): void {
  const name = volume ?? "NAME";
  const target = `iqn.2026-11.endisk:${name}`;
  // Use absolute paths: the user will run these commands in another terminal and folder.
  const endisk = endiskCommand();
  const data = `--data ${shellWord(resolve(plan.folder))}`;
  const { host, port } = plan.announce;
  const portal = { host: isWildcard(host) ? (outerHost() ?? "127.0.0.1") : host, port };
  const address = addressOf(portal, numbers[0]!);
  const first = `iscsi://${address}/${target}/0`;
  const portals = numbers.map((number) => addressOf(portal, number)).join(" ");
  say("");
  if (volume === null) say(`There is no volume. Create one: ${endisk} volume create NAME ${data}`);
  say(`Attach ${name} (use any portal: ${portals}):`);
  say(`  Linux     iscsiadm -m discovery -t sendtargets -p ${address}`);
  say(`            iscsiadm -m node -T ${target} -p ${address} --login`);
  say(`  QEMU      -drive file=${first},format=raw,if=virtio`);
  say(`  libiscsi  iscsi-inq ${first}`);
  if (![plan.portal, portal].every(({ host }) => isLoopback(host))) {
    say("Hosts need permission to log in at this address:");
    say(`  ${endisk} host add HOST --generate ${data}`);
    say(`  ${endisk} volume allow ${name} HOST ${data}`);
  } else say("Run these as this user or as root. Other users need a host with CHAP.");
  const dashboard = isLoopback(plan.api.host)
    ? `http://${apiOf(plan, numbers[0]!)}`
    : `${endisk} login ${data} prints a link`;
  say(`Dashboard: ${link ?? plan.proxy.publicUrl ?? dashboard}`);
  if (link !== null) say("  This link signs you in as an admin. It works once, within a day.");
  say(`Status: ${endisk} status ${data}    Stop: Ctrl-C`);
  say("");
  for (const number of missing)
    say(`brick ${number} is NOT ready; the other bricks serve without it`);
  say(`endisk ready: ${volume ?? "no volume"} at ${portals}`);
}
