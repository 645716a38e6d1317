import { mkdirSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseAddress } from "../../../../brick/rpc/address.ts";
import { blockedAmong } from "../../../../control/api/blocked-ports-io.ts";
import { type JoinToken, parseJoinToken } from "../../../../control/api/join-token.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { isLoopback } from "../../../../control/state/hosts/access.ts";
import { failureDomain } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { shellUnit } from "../../../linux/brick-units.ts";
import { installedBricks } from "../../../linux/installed-bricks-io.ts";
import { askLine } from "../../client/ask-line-io.ts";
import type { JoinOptions } from "../../command-line/brick-options.ts";
import { failureOf } from "../../command-line/failure.ts";
import {
  brickCapacityMin,
  capacitySchema,
  parseOption,
  parseOptional,
  reachedAddressSchema,
  UsageError,
  withDefaultPort,
} from "../../command-line/options.ts";
import { sayLine, sayNote } from "../../command-line/output-io.ts";
import {
  establishIdentity,
  offeredBytes,
  readIdentity,
  readJoinToken,
} from "../../data-folder/brick-identity-io.ts";
import { findingsText } from "../../doctor/findings.ts";
import { examineMachine } from "../../doctor/machine-io.ts";
import { pidFileHolder, pidFileIn, takePidFile } from "../../server/pid-file-io.ts";
import { requireSpace } from "../../server/start-space-io.ts";
import {
  type Addresses,
  chooseHost,
  defaultPorts,
  hostTowards,
  nextAddresses,
  requireOpenPorts,
} from "../../setup/addresses-io.ts";
import { checkedFolders, claimFolder, requireReachable } from "../../setup/folders-io.ts";
import {
  installBrick,
  requireNotFailed,
  requirePackage,
  startFailure,
} from "../../setup/service-io.ts";
import { ask, askPatiently } from "../admin.ts";
import { brickOptions } from "./brick.ts";

/**
 * `endisk setup` checks all that it can before it changes anything, and each later step can be
 * repeated. Only a machine's first brick needs a join token from a person. It receives the cluster
 * secret, with which the machine makes a token for its other bricks.
 */

export interface SetupOptions {
  join?: string;
  tokenFile?: string;
  address?: string;
  portal?: string;
  capacity?: string;
  domain?: string;
  spare?: true;
  witness?: true;
}

interface NewBrick extends Addresses {
  readonly folder: string;
  readonly capacityBytes: number;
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
  await requirePackage();
  if (given.length === 0) mkdirSync(witnessFolder, { recursive: true, mode: 0o755 });
  const folders = checkedFolders(given.length === 0 ? [witnessFolder] : given, installedBricks());
  folders.forEach(requireReachable);
  const members = [...new Set([...otherBricks(), ...folders.filter(hasBrick)])];
  await requireOneCluster(members, join);
  if (options.witness && members.some((folder) => !readIdentity(folder)!.witness)) {
    throw new UsageError(
      "a witness needs a machine of its own, and this one has a brick with data",
    );
  }
  await requireFitMachine(folders, options);
  const old = folders.filter(hasBrick);
  for (const folder of old)
    sayNote(`${folder} holds brick ${numberIn(folder)}, which stays as it is`);
  const empty = folders.filter((folder) => !old.includes(folder));
  const bricks = await planBricks(empty, { members, join, options });
  await start(old);
  await addBricks(bricks, { member: old[0] ?? members[0], join, options });
  await sayResult(folders);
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
  parseOptional("--capacity", options.capacity, capacitySchema);
  parseOptional("--domain", options.domain, failureDomain);
  if (join !== undefined) return withPort("--join", join, defaultPorts.api);
  if (tokenFile === undefined && !witness) return null;
  throw new UsageError(`${witness ? "--witness" : "--token-file"} belongs to --join HOST`);
}

/** Parses HOST:PORT, or a host alone. */
function withPort(option: string, given: string, port: number): string {
  return parseOption(option, withDefaultPort(given, port), reachedAddressSchema);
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
    throw isRefused ? otherCluster(first, join) : error;
  });
}

function otherCluster(folder: string, than: string): CommandError {
  const what = `${folder} holds brick ${numberIn(folder)} of another cluster than ${than}`;
  const how = `if you need none of its data, run \`systemctl disable --now ${shellUnit(folder)}\` and empty the folder`;
  return new CommandError(exitCode.conflict, `${what}; ${how}`);
}

async function requireFitMachine(folders: readonly string[], { witness }: SetupOptions) {
  const findings = await examineMachine(folders);
  // A witness stores next to nothing, so advice about its disk would only confuse.
  const shown = findings.filter(
    ({ severity }) => severity === "error" || (severity === "warning" && !witness),
  );
  if (shown.length > 0) sayLine(findingsText(shown), process.stderr);
  if (shown.some(({ severity }) => severity === "error")) {
    throw new CommandError(exitCode.unhealthy, "nothing was set up: mend the errors above first");
  }
}

async function planBricks(
  folders: readonly string[],
  {
    members,
    join,
    options,
  }: { members: readonly string[]; join: string | null; options: SetupOptions },
): Promise<NewBrick[]> {
  if (folders.length === 0) return [];
  const known = members.map((folder) => readIdentity(folder)!);
  if (options.spare && join === null && known.length === 0) {
    throw new UsageError("--spare belongs to --join HOST: a new cluster needs a brick with data");
  }
  const hostOf = (address?: string) => address && parseAddress(address).host;
  const given = (option: string, host?: string) => hostOf(host && withPort(option, host, 1));
  const own =
    given("--address", options.address) ??
    hostOf(known[0]?.listen) ??
    (join === null ? chooseHost() : await hostTowards(join));
  if (isLoopback(own) && options.address === undefined && known.length === 0) {
    throw new UsageError(`--join ${options.join} is this machine: name one that has bricks`);
  }
  const portal = given("--portal", options.portal) ?? hostOf(known[0]?.portal) ?? own;
  const used = known.flatMap((brick) => [brick.listen, brick.portal, brick.api]);
  const taken = new Set(used.map((address) => parseAddress(address).port));
  const bricks: NewBrick[] = [];
  for (const folder of folders) {
    const sharing = folders.filter((other) => statSync(other).dev === statSync(folder).dev).length;
    requireSpace(folder, sharing);
    const capacityBytes =
      parseOptional("--capacity", options.capacity, capacitySchema) ??
      (options.witness ? brickCapacityMin : offeredBytes(folder, sharing));
    bricks.push({ folder, capacityBytes, ...(await nextAddresses({ own, portal }, taken)) });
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
  const { folder: data, capacityBytes, ...addresses } = brick;
  const { domain, spare = false, witness } = options;
  const join: JoinOptions | null = invitation && {
    ...invitation,
    spare,
    ...(witness && { witness }),
  };
  const usual = brickOptions({ data, ...addresses, ...(domain !== undefined && { domain }) });
  claimFolder(data);
  const pidFile = await takePidFile(pidFileIn(data));
  try {
    await establishIdentity({ ...usual, capacityBytes, join, init: join === null, log: () => {} });
  } finally {
    pidFile.release();
  }
}

/** Starts the bricks, and waits until the cluster counts them as up. */
async function start(folders: readonly string[]): Promise<void> {
  for (const folder of folders) await installBrick(folder);
  const endMs = performance.now() + upMsMax;
  for (const data of folders) {
    for (; ; await sleep(pollMs)) {
      await requireNotFailed(data);
      const list = await askPatiently({ data, api: readIdentity(data)!.api }, "GET /v1/bricks");
      if (list?.items.some(({ number, reachable }) => number === numberIn(data) && reachable))
        break;
      if (performance.now() > endMs) throw await startFailure(data, "has not reached its cluster");
    }
  }
}

async function sayResult(folders: readonly string[]): Promise<void> {
  const data = folders[0]!;
  const { api, witness } = readIdentity(data)!;
  const { host, port } = parseAddress(api);
  const { items } = await ask({ data }, "GET /v1/bricks");
  const machines = new Set(items.map(({ machine }) => machine)).size;
  const here = witness
    ? "The witness runs"
    : `${counted(folders.length, "brick")} ${folders.length === 1 ? "runs" : "run"}`;
  const cluster = `${counted(items.length, "brick")} on ${counted(machines, "machine")}`;
  sayLine(`${here} at ${host}. The cluster has ${cluster}.`);
  if (machines === 2) sayLine("To survive the loss of a machine, add a third one, or a witness.");
  if (machines > 2) sayLine("Next: endisk volume create NAME --size SIZE");
  if (machines > 1) return;
  await sayDashboard(data);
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
