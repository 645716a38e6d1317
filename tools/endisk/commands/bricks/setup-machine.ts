import { mkdirSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { isLoopback, parseAddress } from "../../../../brick/rpc/address.ts";
import { blockedAmong } from "../../../../control/api/blocked-ports-io.ts";
import { type JoinToken, parseJoinToken } from "../../../../control/api/join-token.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { shellUnit } from "../../../linux/brick-units.ts";
import { installedBricks } from "../../../linux/installed-bricks-io.ts";
import { textAt } from "../../../linux/optional-files-io.ts";
import { askRecoveryKey } from "../../client/cluster-recovery-key-io.ts";
import { askLine } from "../../client/standard-input-io.ts";
import type { JoinOptions } from "../../command-line/brick-options.ts";
import { configurationPath } from "../../command-line/configuration.ts";
import { failureOf } from "../../command-line/failure.ts";
import { brickCapacityMin, UsageError } from "../../command-line/options.ts";
import { sayLine, sayNote } from "../../command-line/output-io.ts";
import {
  establishIdentity,
  fileSystemBytesOf,
  readIdentity,
  readJoinToken,
} from "../../data-folder/brick-identity-io.ts";
import { findingsText } from "../../doctor/findings.ts";
import { examineMachine } from "../../doctor/machine-io.ts";
import { speedCheck } from "../../doctor/speed-checks.ts";
import { recoveryKeyNotice } from "../../keys/recovery-key-io.ts";
import { pidFileHolder, pidFileIn, takePidFile } from "../../server/pid-file-io.ts";
import { requireSpace } from "../../server/start-space-io.ts";
import {
  type Addresses,
  chooseHost,
  defaultPorts,
  firstHostHere,
  hostTowards,
  nextAddresses,
  portsOf,
  requireOpenPorts,
} from "../../setup/addresses-io.ts";
import { applyChange, planChanges } from "../../setup/changes-io.ts";
import {
  checkedFolders,
  claimFolder,
  requireReachable,
  requireTrustedOwner,
} from "../../setup/folders-io.ts";
import { adoptKeys, usePackageKeys } from "../../setup/keys-io.ts";
import {
  installBrick,
  requireNotFailed,
  requirePackage,
  serviceUser,
  startFailure,
} from "../../setup/service-io.ts";
import {
  refuseOverridden,
  type SetupOptions,
  type Wishes,
  wishesOf,
  withPort,
} from "../../setup/wishes.ts";
import { ask, askPatiently } from "../admin.ts";
import { brickOptions } from "./brick.ts";

/**
 * `endisk setup` checks all that it can before it changes anything, and each later step can be
 * repeated. Only a machine's first brick needs a join token from a person. It receives the cluster
 * secret, with which the machine makes a token for its other bricks.
 */

interface NewBrick extends Addresses {
  readonly folder: string;
  /** Null takes a part of the free space, which `sharing` new bricks divide. */
  readonly capacityBytes: number | null;
  readonly sharing: number;
}

/** Where new bricks ask to join, and with what. */
interface Invitation {
  readonly address: string;
  readonly token: JoinToken;
}

const witnessFolder = "/var/lib/endisk/witness";
/** The token that the first machine prints admits this many more, for this long. */
const firstToken = { uses: 16, minutes: 60 };
const upMsMax = 120_000;
const pollMs = 250;

export async function setUpMachine(given: readonly string[], options: SetupOptions): Promise<void> {
  const join = checkedJoin(given, options);
  const wishes = wishesOf(options);
  await requirePackage();
  if (given.length === 0) mkdirSync(witnessFolder, { recursive: true, mode: 0o755 });
  const folders = checkedFolders(given.length === 0 ? [witnessFolder] : given, installedBricks());
  folders.forEach(requireReachable);
  const configuration = { path: configurationPath, text: textAt(configurationPath) };
  for (const folder of folders) refuseOverridden(options, folder, configuration);
  const old = folders.filter(hasBrick);
  const user = await serviceUser();
  for (const folder of old) requireTrustedOwner(folder, user.uid);
  usePackageKeys(user);
  adoptKeys(old, options.recoveryKeyFile);
  const members = [...new Set([...otherBricks(), ...old])];
  if (options.spare && join === null && members.length === 0) {
    throw new UsageError("--spare belongs to --join HOST: a new cluster needs a brick with data");
  }
  await requireOneCluster(members, join);
  if (options.witness && members.some((folder) => !readIdentity(folder)!.witness)) {
    throw new UsageError(
      "a witness needs a machine of its own, and this one has a brick with data",
    );
  }
  await requireFitMachine(folders, options);
  requireCapacity(folders, wishes);
  const empty = folders.filter((folder) => !old.includes(folder));
  const others = members
    .filter((folder) => !old.includes(folder))
    .map((folder) => readIdentity(folder)!);
  let found: Promise<string> | undefined;
  const ownHost = () => (found ??= findOwnHost(members, join));
  const changes = await planChanges(old, wishes, { others, ownHost });
  const known = [...changes.map(({ identity }) => identity), ...others];
  const bricks = await planBricks(empty, { known, ownHost, wishes });
  for (const change of changes) {
    const { folder, identity, text } = change;
    if (text !== "") await applyChange(change);
    const fate = text === "" ? "stays as it is" : `now has ${text}`;
    sayNote(`${folder} holds brick ${identity.number}, which ${fate}`);
  }
  // A quorum may need the machines that are set up after this one.
  await start(old, { needsQuorum: wishes.peers.length === 0 });
  await addBricks(bricks, { member: old[0] ?? members[0], join, options });
  if (wishes.peers.length === 0) await sayResult(folders);
  else sayLine("The bricks run, and search for their peers: `endisk status` shows which are up.");
}

/** The address of the machine's bricks, unless it has changed or all came from elsewhere. */
async function findOwnHost(members: readonly string[], join: string | null): Promise<string> {
  const known = await firstHostHere(members.map((folder) => readIdentity(folder)!.listen));
  if (known !== undefined) return known;
  const own = join === null ? chooseHost() : await hostTowards(join);
  if (!isLoopback(own)) return own;
  throw new UsageError(`--join ${join} is this machine: name one that has bricks`);
}

/** How many of the folders lie in the file system of this one. */
function sharingOf(folder: string, folders: readonly string[]): number {
  return folders.filter((other) => statSync(other).dev === statSync(folder).dev).length;
}

function requireCapacity(folders: readonly string[], { capacityBytes }: Wishes): void {
  for (const folder of folders) {
    const [sharing, sizeBytes] = [sharingOf(folder, folders), fileSystemBytesOf(folder)];
    if (capacityBytes === null || sharing * capacityBytes <= sizeBytes) continue;
    const why = `the file system of ${folder} has ${sizeText(sizeBytes)} for ${counted(sharing, "brick")}`;
    throw new UsageError(`--capacity ${sizeText(capacityBytes)} does not fit: ${why}`);
  }
}

/** Checks the options. Returns the API address of the cluster to join, or null. */
function checkedJoin(folders: readonly string[], options: SetupOptions): string | null {
  const { join, tokenFile, witness, spare } = options;
  if (witness && (spare || folders.length > 1 || options.portal !== undefined)) {
    throw new UsageError("a witness is one brick, and takes neither --spare nor --portal");
  }
  if (!witness && folders.length === 0) {
    throw new UsageError(
      "FOLDER is missing: give one for each disk, as in `endisk setup /srv/disk1`",
    );
  }
  if (join !== undefined) return withPort("--join", join, defaultPorts.api);
  if (tokenFile === undefined && !witness) return null;
  throw new UsageError(`${witness ? "--witness" : "--token-file"} belongs to --join HOST`);
}

const hasBrick = (folder: string) => readIdentity(folder) !== null;
const numberIn = (folder: string) => readIdentity(folder)!.number;

/** The installed bricks, running ones first: others may have been removed, or have a dead disk. */
function otherBricks(): string[] {
  const readable = installedBricks().filter((folder) => {
    try {
      return hasBrick(folder);
    } catch (error) {
      sayNote(`the brick in ${folder} is left out: ${failureOf(error).text}`);
      return false;
    }
  });
  const running = readable.filter((folder) => pidFileHolder(pidFileIn(folder)) !== null);
  return [...new Set([...running, ...readable])];
}

/** Throws if the machine's bricks are of several clusters, or not of the one at `join`. */
async function requireOneCluster(members: readonly string[], join: string | null): Promise<void> {
  const [first] = members;
  if (first === undefined) return;
  const { clusterId, peers } = readIdentity(first)!;
  const stranger = members.find((folder) => readIdentity(folder)!.clusterId !== clusterId);
  if (stranger !== undefined) throw otherCluster(stranger, `the brick in ${first}`);
  // A known brick of this cluster need not answer: it may be waiting for this machine.
  if (join === null || peers.some(({ apiAddress }) => apiAddress === join)) return;
  await ask({ data: first, api: join }, "GET /v1/bricks").catch((error: unknown) => {
    const isRefused = error instanceof CommandError && error.exit === exitCode.refused;
    // A refusal does not tell a stranger from a member whose secret is outdated.
    const hint =
      ". If it has only missed a secret rotation, copy cluster.secret from another brick";
    throw isRefused ? otherCluster(first, join, hint) : error;
  });
}

function otherCluster(folder: string, than: string, hint = ""): CommandError {
  const what = `${folder} holds brick ${numberIn(folder)} of another cluster than ${than}`;
  const how = `if you need none of its data, run \`systemctl disable --now ${shellUnit(folder)}\` and empty the folder`;
  return new CommandError(exitCode.conflict, `${what}; ${how}${hint}`);
}

async function requireFitMachine(folders: readonly string[], { witness }: SetupOptions) {
  const findings = await examineMachine(folders);
  // A witness stores next to nothing, so advice about its disk would only confuse.
  const shown = findings.filter(
    ({ severity, check }) =>
      severity === "error" || (!witness && (severity === "warning" || check === speedCheck)),
  );
  if (shown.length > 0) sayLine(findingsText(shown), process.stderr);
  if (shown.some(({ severity }) => severity === "error")) {
    throw new CommandError(exitCode.unhealthy, "nothing was set up: mend the errors above first");
  }
}

/** `known` are the machine's bricks, as they will be. */
async function planBricks(
  folders: readonly string[],
  {
    known,
    ownHost,
    wishes,
  }: { known: readonly Addresses[]; ownHost(): Promise<string>; wishes: Wishes },
): Promise<NewBrick[]> {
  if (folders.length === 0) return [];
  if (wishes.peers.length > 0) {
    throw new UsageError(`--peer is for bricks that have moved, and ${folders[0]} holds none`);
  }
  const own = wishes.address ?? (await ownHost());
  const portal = wishes.portal ?? (await firstHostHere(known.map((brick) => brick.portal))) ?? own;
  const capacityBytes = wishes.capacityBytes ?? (wishes.witness ? brickCapacityMin : null);
  const taken = portsOf(known);
  const bricks: NewBrick[] = [];
  for (const folder of folders) {
    const sharing = sharingOf(folder, folders);
    requireSpace(folder, sharing);
    const addresses = await nextAddresses({ own, portal }, taken);
    bricks.push({ folder, capacityBytes, sharing, ...addresses });
  }
  return bricks;
}

/** Makes and starts the bricks. `member` is the folder of a brick that this machine has already. */
async function addBricks(
  bricks: readonly NewBrick[],
  {
    member,
    join,
    options,
  }: { member: string | undefined; join: string | null; options: SetupOptions },
): Promise<void> {
  if (bricks.length === 0) return;
  const ports = {
    needed: bricks.map(({ listen }) => listen),
    wanted: bricks.flatMap(({ portal, api }) => (options.witness ? [api] : [portal, api])),
  };
  const others = member === undefined ? bricks.slice(1) : bricks;
  if (member === undefined) {
    const invitation = join === null ? null : { address: join, token: givenToken(options) };
    if (invitation !== null) await requireOpenPorts(invitation, ports);
    await makeBrick(bricks[0]!, invitation, options);
    if (invitation === null) sayLine("Created a new cluster, because no --join was given.");
    await start([bricks[0]!.folder]);
  }
  if (others.length === 0) return;
  const invitation = await ownInvitation(member ?? bricks[0]!.folder, others.length);
  if (member !== undefined) await requireOpenPorts(invitation, ports);
  for (const brick of others) await makeBrick(brick, invitation, options);
  await start(others.map(({ folder }) => folder));
}

function givenToken({ tokenFile }: SetupOptions): JoinToken {
  if (tokenFile !== undefined) return readJoinToken(tokenFile);
  const token = parseJoinToken(askLine("Join token: "));
  if (token !== null) return token;
  const where = "the first machine's setup prints one, and so does `endisk join-token` there";
  throw new UsageError(`that is no join token, which begins with "endisk1-": ${where}`);
}

/** A token made with this machine's secret. It prefers a remote brick, which can test the ports. */
async function ownInvitation(data: string, uses: number): Promise<Invitation> {
  const { token } = await ask({ data }, "POST /v1/join-tokens", { uses, minutes: 10 });
  const { items } = await ask({ data }, "GET /v1/bricks");
  const own = items.find(({ number }) => number === numberIn(data));
  if (own === undefined) {
    const how = `run \`systemctl disable --now ${shellUnit(data)}\`, and repeat this with --join`;
    throw new CommandError(exitCode.conflict, `the brick in ${data} was removed: ${how}`);
  }
  const up = items.filter(({ reachable }) => reachable);
  const remote = up
    .filter(({ machine }) => machine !== own.machine)
    .map(({ apiAddress }) => apiAddress);
  const blocked = await blockedAmong(remote);
  const address = remote.find((api) => !blocked.includes(api)) ?? own.apiAddress;
  return { address, token: parseJoinToken(token)! };
}

/** Creates a cluster with this brick, or lets it join one. */
async function makeBrick(brick: NewBrick, invitation: Invitation | null, options: SetupOptions) {
  const { folder: data, capacityBytes, sharing, ...addresses } = brick;
  const { spare = false, witness } = options;
  const join: JoinOptions | null = invitation && {
    ...invitation,
    spare,
    ...(witness && { witness }),
  };
  const { domain, deviceClass } = wishesOf(options);
  const usual = { ...brickOptions({ data, ...addresses }), domain, deviceClass };
  claimFolder(data);
  const pidFile = await takePidFile(pidFileIn(data));
  try {
    await establishIdentity({
      ...usual,
      capacityBytes,
      sharing,
      join,
      init: join === null,
      log: () => {},
    });
  } finally {
    pidFile.release();
  }
}

/** Starts the bricks, and waits until the cluster counts them as up, or else until they listen. */
async function start(folders: readonly string[], { needsQuorum = true } = {}): Promise<void> {
  for (const folder of folders) await installBrick(folder);
  const endMs = performance.now() + upMsMax;
  for (const data of folders) {
    for (; ; await sleep(pollMs)) {
      await requireNotFailed(data);
      if (await (needsQuorum ? isUp(data) : isListening(data))) break;
      if (performance.now() > endMs) throw await startFailure(data, "has not reached its cluster");
    }
  }
}

async function isUp(data: string): Promise<boolean> {
  const { api, listen, number } = readIdentity(data)!;
  const list = await askPatiently({ data, api }, "GET /v1/bricks");
  const own = list?.items.find((brick) => brick.number === number);
  return own?.reachable === true && own.peerAddress === listen;
}

async function isListening(data: string): Promise<boolean> {
  return (await blockedAmong([readIdentity(data)!.listen])).length === 0;
}

async function sayResult(folders: readonly string[]): Promise<void> {
  const data = folders[0]!;
  const { api, witness } = readIdentity(data)!;
  const { host, port } = parseAddress(api);
  const { bricks, health } = await ask({ data }, "GET /v1/status");
  const items = bricks.filter(({ status }) => status !== "removed");
  const machines = new Set(items.map(({ machine }) => machine)).size;
  const here = witness
    ? "The witness runs"
    : `${counted(folders.length, "brick")} ${folders.length === 1 ? "runs" : "run"}`;
  const cluster = `${counted(items.length, "brick")} on ${counted(machines, "machine")}`;
  sayLine(`${here} at ${host}. The cluster has ${cluster}.`);
  const mixed = health.problems.find(({ code }) => code === "classes_mixed");
  if (mixed !== undefined) sayNote(`${mixed.what}: ${mixed.doing}`);
  if (machines === 2) sayLine("To survive the loss of a machine, add a third one, or a witness.");
  if (machines > 2) sayLine("Next: endisk volume create NAME --size SIZE");
  if (machines > 1) return;
  await sayDashboard(data);
  sayLine(`\n${await recoveryKeyNotice(() => askRecoveryKey({ data }))}`);
  const { token } = await ask({ data }, "POST /v1/join-tokens", firstToken);
  const join = port === defaultPorts.api ? host : api;
  sayLine(`\nOn each further machine, within an hour:\n  endisk setup FOLDER... --join ${join}`);
  sayLine(`It asks for this token, which admits ${firstToken.uses} machines:\n  ${token}`);
}

/** Browsers need a certificate. One that exists stays, because programs may trust it. */
async function sayDashboard(data: string): Promise<void> {
  await ask({ data }, "GET /v1/certificate").catch((error: unknown) => {
    if (!(error instanceof CommandError) || error.exit !== exitCode.notFound) throw error;
    return ask({ data }, "POST /v1/certificate/make", {});
  });
  if ((await ask({ data }, "GET /v1/users")).items.length > 0) return;
  const { links, minutes } = await ask({ data }, "POST /v1/login-links", {});
  sayLine(
    `\nThe dashboard's first user can sign up here within ${minutes} minutes:\n  ${links[0]}`,
  );
}
