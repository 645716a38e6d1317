import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import type { LogLevel } from "../../../../brick/platform/log-levels.ts";
import { type Address, addressText, isWildcard } from "../../../../brick/rpc/address.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { budgetInContainer } from "../../bootstrap/container-io.ts";
import { brickNumbersUnder, bricksUnder } from "../../client/find-cluster-io.ts";
import {
  brickCountSchema,
  bricksMax,
  capacitySchema,
  endpointAfter,
  endpointHere,
  endpointSchema,
  logLevelSchema,
  memoryOption,
  parseOption,
  parseOptional,
  reachedEndpointSchema,
  switchSchema,
  UsageError,
  volumeSpecOption,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import {
  type ProxyOptions,
  type ReverseProxy,
  reverseProxyOf,
} from "../../command-line/proxy-options.ts";
import {
  type SitePort,
  type SitePortOptions,
  sitePortOf,
} from "../../command-line/site-options.ts";
import { expectedCapacityBytes, readIdentity } from "../../data-folder/brick-identity-io.ts";
import type { WantedVolume } from "../../up/wanted-volumes-io.ts";

/** Turns the options of `endisk up` into a plan with each brick's folder and addresses. */

export const bricksDefault = 3;
/** Default distance between the ports of --listen and --api. */
export const listenPortDistance = 40;

export interface UpCommandOptions extends ProxyOptions, SitePortOptions {
  data: string;
  index?: string;
  bricks?: string;
  portal: string;
  announce?: string;
  api: string;
  listen?: string;
  capacity?: string;
  memory?: string;
  volume?: string[];
  encrypt?: boolean;
  masterKeyFile?: string;
  recoveryKeyFile?: string;
  peerEncryption?: string;
  logLevel?: string;
  restart: boolean;
}

export interface UpPlan {
  folder: string;
  /** The folder below which the bricks are to keep their indexes; null moves none. */
  indexFolder: string | null;
  brickCount: number;
  portal: Address;
  /** The first brick's portal address, as reported by iSCSI discovery. */
  announce: Address;
  api: Address;
  proxy: ReverseProxy;
  listen: Address;
  site: SitePort | undefined;
  capacityBytes: number | null;
  memoryBytes: number;
  volumes: WantedVolume[];
  /** True if no --volume was given, so that the default volume applies. */
  isDefaultVolume: boolean;
  /** Encrypt new volumes. */
  encrypt: boolean;
  /** The master key file that all bricks use. If null, each generates its own key. */
  masterKeyFile: string | null;
  recoveryKeyFile: string | undefined;
  /** Whether to encrypt traffic between bricks. Null encrypts it except on loopback. */
  encryptPeers: boolean | null;
  logLevel: LogLevel | null;
  restart: boolean;
}

export function upPlan(given: UpCommandOptions): UpPlan {
  const brickCount = brickCountOf(given);
  const portal = parseOption("--portal", given.portal, endpointSchema);
  const api = parseOption("--api", given.api, endpointSchema);
  const listen =
    parseOptional("--listen", given.listen, reachedEndpointSchema) ??
    listenBeside(endpointHere(api), portal, brickCount);
  const announce = parseOptional("--announce", given.announce, endpointSchema) ?? portal;
  const site = sitePortOf(given);
  const sitePort = site && { "--site-listen": site.listen };
  checkPorts(brickCount, { "--portal": portal, "--api": api, "--listen": listen, ...sitePort });
  if (site !== undefined) checkPorts(brickCount, { "--site-advertise": site.advertise });
  const specs = given.volume ?? ["disk0:1TiB"];
  const capacityBytes = parseOptional("--capacity", given.capacity, capacitySchema);
  const brickBytes = () =>
    capacityBytes ?? expectedCapacityBytes(join(given.data, "brick-1"), brickCount);
  return {
    folder: given.data,
    indexFolder: indexFolderOf(given),
    brickCount,
    portal,
    announce,
    api,
    proxy: reverseProxyOf(given),
    listen,
    site,
    capacityBytes,
    memoryBytes: budgetInContainer(memoryOption(given.memory, brickBytes), true),
    volumes: specs.map((spec) => volumeSpecOption("--volume", spec, sayNote)),
    isDefaultVolume: given.volume === undefined,
    encrypt: given.encrypt === true,
    masterKeyFile: given.masterKeyFile === undefined ? null : resolve(given.masterKeyFile),
    recoveryKeyFile: given.recoveryKeyFile,
    encryptPeers: parseOptional("--peer-encryption", given.peerEncryption, switchSchema),
    logLevel: parseOptional("--log-level", given.logLevel, logLevelSchema),
    restart: given.restart,
  };
}

function indexFolderOf({ index }: UpCommandOptions): string | null {
  if (index === undefined) return null;
  if (existsSync(index)) return resolve(index);
  throw new UsageError(`--index ${index} does not exist: mount its disk, or make the folder`);
}

function brickCountOf({ data, bricks }: UpCommandOptions): number {
  const count = parseOptional("--bricks", bricks, brickCountSchema);
  const last = brickNumbersUnder(data).at(-1) ?? 0;
  const folder = join(data, `brick-${last}`);
  if (last > bricksMax)
    throw new UsageError(`${folder}: endisk up runs at most ${bricksMax} bricks`);
  requireFirstBrick(data);
  const isNew = readIdentity(join(data, "brick-1")) === null;
  if (count === null) return isNew ? Math.max(bricksDefault, last) : last;
  if (count < last && readIdentity(folder) !== null) {
    const how = `\`endisk brick drain ${last}\`, \`endisk brick remove ${last}\`, then delete ${folder}`;
    throw new UsageError(`--bricks ${count}: ${data} has ${last} bricks; to remove one: ${how}`);
  }
  return count;
}

/** Fails if brick 1 is missing but others exist: `endisk up` would create a second cluster. */
function requireFirstBrick(data: string): void {
  const folders = bricksUnder(data);
  const [first] = folders;
  const missing = join(data, "brick-1");
  if (first === undefined || first === missing) return;
  const alone = `\`endisk brick --data ${first}\``;
  const message =
    first === data
      ? `${data} is the folder of a single brick: run it with ${alone}`
      : `${missing} holds no brick, but ${first} does: put brick 1 back where it was; if it is lost, run the others one by one (${alone}), and join a new brick in ${missing}`;
  throw new CommandError(exitCode.conflict, message);
}

/** Finds default ports for --listen that overlap neither --api nor --portal. */
function listenBeside(api: Address, portal: Address, brickCount: number): Address {
  let listen = endpointAfter(api, listenPortDistance);
  while (overlap(listen, portal, brickCount)) listen = endpointAfter(listen, listenPortDistance);
  if (listen.port + brickCount > 65_535) listen = endpointAfter(api, -2 * listenPortDistance);
  return listen;
}

function overlap(a: Address, b: Address, brickCount: number): boolean {
  const isOneHost = a.host === b.host || isWildcard(a.host) || isWildcard(b.host);
  return isOneHost && Math.abs(a.port - b.port) < brickCount;
}

function checkPorts(brickCount: number, ranges: Record<string, Address>): void {
  const names = Object.keys(ranges);
  for (const name of names) {
    const range = ranges[name]!;
    if (range.port + brickCount - 1 > 65_535) {
      throw new UsageError(
        `${name} ${addressText(range)}: each of ${brickCount} bricks needs a port, and the last is 65535`,
      );
    }
    for (const other of names) {
      if (other <= name || !overlap(range, ranges[other]!, brickCount)) continue;
      const both = `${name} ${addressText(range)} and ${other} ${addressText(ranges[other]!)}`;
      throw new UsageError(`${both} overlap: each of ${brickCount} bricks uses the next port`);
    }
  }
}

export function brickNumbers(plan: UpPlan): number[] {
  return Array.from({ length: plan.brickCount }, (_, index) => index + 1);
}

/** The bricks that do not exist yet. */
export function newBricks(plan: UpPlan): number[] {
  return brickNumbers(plan).filter((number) => readIdentity(brickFolder(plan, number)) === null);
}

export function brickFolder(plan: UpPlan, number: number): string {
  return join(plan.folder, `brick-${number}`);
}

/** The address of brick `number`, when bricks use consecutive ports from `range` on. */
export function addressOf(range: Address, number: number): string {
  return addressText(endpointAfter(range, number - 1));
}

/** Where this process reaches a brick's API. */
export function apiOf(plan: UpPlan, number: number): string {
  return addressOf(endpointHere(plan.api), number);
}
