import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, rmSync, statfsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { crc32 } from "node:zlib";
import { z } from "zod";
import { deviceClasses } from "../../../brick/cluster/brick-reports.ts";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { formatVersions, parseVersioned, unreadableText } from "../../../brick/format-versions.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { spaceOf } from "../../../brick/platform/linux/file-system-space.ts";
import { holdFolder } from "../../../brick/platform/linux/held-folder-io.ts";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { AdminReply, JoinGrant } from "../../../control/api/api.ts";
import {
  makeSecret,
  readPrivateFile,
  readSecret,
  secretFileName,
  secretFolderOf,
} from "../../../control/api/api-secret-io.ts";
import { joinCluster } from "../../../control/api/client/join-client-io.ts";
import { type JoinToken, parseJoinToken } from "../../../control/api/join-token.ts";
import { writeDurably } from "../../linux/durable-files-io.ts";
import { type BrickOptions, BrickStartError } from "../command-line/brick-options.ts";
import { schemaFault } from "../command-line/failure.ts";
import { addressHere, addressSchema, brickCapacityMin } from "../command-line/options.ts";
import { lockedError, storeFirstSecret, unlockFolder } from "../keys/locked-folder-io.ts";
import { readRecoveryKeys } from "../keys/recovery-key-io.ts";
import { sealedKeysFileName } from "../keys/sealed-keys.ts";
import { addressFault, advertisedAddresses, type BrickAddresses } from "./advertised-addresses.ts";
import { requireFree } from "./free-address-io.ts";
import { beginJoining, endJoining, giveSpace } from "./joining-io.ts";
import { rememberCluster } from "./known-clusters-io.ts";

/**
 * A brick must come back from a restart as the same member of the same cluster. This file, beside
 * cluster.secret in its data folder, holds its identity and addresses under a checksum.
 */
export const identityFileName = "brick.json";

const identitySchema = z.object({
  version: z.literal(formatVersions["brick.json"]),
  clusterId: z.string().regex(/^[0-9a-f]{32}$/),
  number: z.int().min(1).max(65_535),
  /** The uuid of the brick's store, generated before the brick joined. */
  uuid: z.string().regex(/^[0-9a-f]{32}$/),
  /** "init" if this brick created the cluster, "join" if it joined an existing one. */
  origin: z.enum(["init", "join"]),
  /** Whether the store was created. If so, a missing store means that data was lost. */
  begun: z.boolean(),
  listen: addressSchema,
  portal: addressSchema,
  /** The portal address that discovery reports; by default `portal`. */
  announce: addressSchema,
  api: addressSchema,
  domain: z.string(),
  /** Overrides the class that the brick detects. */
  deviceClass: z.enum(deviceClasses).optional(),
  capacityBytes: z.int().min(1),
  /** The size of the file system from which END chose the capacity. Absent if it was given. */
  fileSystemBytes: z.number().min(1).optional(),
  /** Addresses from `endisk setup --peer`, until the brick has found its cluster. */
  searchAt: z.array(addressSchema).optional(),
  /** The brick joined as a spare. Only the cluster knows whether it still is one. */
  spare: z.literal(true).optional(),
  /** A witness only votes, and never opens its portal. */
  witness: z.literal(true).optional(),
  /** The cluster's bricks at the time this one joined. It contacts them first. */
  peers: z.array(
    z.object({
      number: z.int().min(1).max(65_535),
      peerAddress: addressSchema,
      apiAddress: addressSchema,
    }),
  ),
});

export type BrickIdentity = z.infer<typeof identitySchema>;

/** Default share of the free space that a brick offers. */
const offeredShare = 0.8;
/** The size of some file systems, such as ZFS, varies. Less than this factor is no growth. */
const growthMin = 1.01;

/** Returns null if the folder holds no brick. */
export function readIdentity(folder: string): BrickIdentity | null {
  const path = join(folder, identityFileName);
  const text = readPlainFile(path)?.toString();
  if (text === undefined) return null;
  try {
    if (hasDamagedVersion(text)) throw new Error("its version does not match its checksum");
    const written: unknown = parseVersioned("brick.json", text, path);
    const identity = identitySchema.parse(written);
    const { checksum } = checksumSchema.parse(written);
    if (checksum !== checksumOf(identity)) {
      throw new Error("its checksum does not match");
    }
    return identity;
  } catch (error) {
    const why = error instanceof z.ZodError ? schemaFault(error) : (error as Error).message;
    const how = "restore it from a copy, or replace the brick";
    throw new BrickStartError(
      "invalid",
      unreadableText(error, `${path} is damaged (${why}): ${how}`),
    );
  }
}

const checksumSchema = z.object({ checksum: z.string() });

/** Whether the file has another version, but a checksum that was computed with this build's. */
function hasDamagedVersion(text: string): boolean {
  const [written, version] = [JSON.parse(text), formatVersions["brick.json"]];
  const mended = identitySchema.safeParse({ ...written, version }).data;
  return !!mended && written.version !== version && written.checksum === checksumOf(mended);
}

/** The checksum covers the fields in the schema's order, so the file's layout does not matter. */
function checksumOf(identity: BrickIdentity): string {
  const text = JSON.stringify(identitySchema.parse(identity));
  return crc32(text).toString(16).padStart(8, "0");
}

export function writeIdentity(folder: string, identity: BrickIdentity): void {
  const checked = { ...identity, checksum: checksumOf(identity) };
  writeDurably(join(folder, identityFileName), `${JSON.stringify(checked, null, 2)}\n`);
}

/** Records that the store exists. Call it once the store is durable, before serving requests. */
export function markBegun(folder: string, identity: BrickIdentity): void {
  writeIdentity(folder, { ...identity, begun: true });
}

/**
 * Returns a function for each new cluster state. Once the cluster has accepted this `boot`, it
 * stores what the cluster knows better: the rack of a moved disk, and the addresses of the peers.
 */
export function identityKeeper({ dataFolder, log }: BrickOptions, atStart: BrickIdentity) {
  const folder = holdFolder(dataFolder).path;
  let stored = { ...atStart, begun: true };
  return ({ bricks }: ClusterState, boot: number): void => {
    const own = bricks[stored.number];
    if (own?.boot !== boot) return;
    const peers = stored.peers.map((peer) => {
      const { number, peerAddress, apiAddress } = bricks[peer.number] ?? peer;
      return { number, peerAddress, apiAddress };
    });
    const { searchAt: _found, ...current } = { ...stored, domain: own.domain, peers };
    if (isDeepStrictEqual(current, stored)) return;
    stored = current;
    try {
      writeIdentity(folder, current);
    } catch (error) {
      log(`${identityFileName} cannot be brought up to date: ${(error as Error).message}`, "warn");
    }
  };
}

/**
 * Reads the identity in this folder and applies the given options; or makes a new one, by creating
 * a cluster or joining one.
 */
export async function establishIdentity(
  options: BrickOptions,
): Promise<{ identity: BrickIdentity; secret: Buffer }> {
  const folder = options.dataFolder;
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const known = readIdentity(folder);
  if (known !== null) {
    if (options.init) {
      const how =
        "run it with `endisk brick --data DIR`, or choose another folder for a new cluster";
      throw new BrickStartError("exists", `${folder} already holds brick ${known.number}: ${how}`);
    }
    requireUnlocked(folder, known, options.recoveryKeyFile);
    const secret = readSecret(folder);
    if (secret === null) {
      throw new BrickStartError("invalid", `${join(folder, secretFileName)} is missing`);
    }
    if (options.join !== null) requireSameJoin(known, options);
    const identity = withOptions(withGrownDisk(folder, known), options);
    requireUsable(identity);
    if (JSON.stringify(identity) !== JSON.stringify(known)) writeIdentity(folder, identity);
    rememberCluster(addressHere(identity.api), folder);
    endJoining(folder);
    return { identity, secret };
  }
  if (!options.init && options.join === null) throw noBrickIn(folder);
  const secretPath = join(folder, secretFileName);
  // Reuse a secret that an interrupted `init` left behind. A joining brick gets its cluster's
  // secret instead.
  const isGiven =
    options.join === null && secretFolderOf(folder) === folder && readSecret(folder) !== null;
  if (existsSync(join(folder, sealedKeysFileName)) && existsSync(join(folder, "store"))) {
    const how = "restore that file, or give an empty folder";
    const why = `${folder} has a brick's data and keys, but no ${identityFileName}`;
    throw new BrickStartError("exists", `${why}: ${how}`);
  }
  let isWritten = false;
  try {
    const { identity, ...granted } =
      options.join === null ? begin(options) : await joinOne(options);
    giveSpace(folder);
    // Secret first, then identity: a folder with an identity always has its secret.
    rmSync(join(folder, sealedKeysFileName), { force: true });
    if (!isGiven) {
      rmSync(secretPath, { force: true });
      isWritten = true;
      storeFirstSecret(folder, identity, granted);
    }
    writeIdentity(folder, identity);
    rememberCluster(addressHere(identity.api), folder);
    endJoining(folder);
    return { identity, secret: readSecret(folder)! };
  } catch (error) {
    rmSync(join(folder, `${identityFileName}.new`), { force: true });
    // A joining brick keeps its saved uuid for the retry: the cluster may know it already.
    if (options.join === null) endJoining(folder);
    const isMade = existsSync(join(folder, identityFileName));
    if (isWritten && !isMade) {
      for (const name of [secretFileName, sealedKeysFileName]) {
        rmSync(join(folder, name), { force: true });
      }
    }
    throw error;
  }
}

/** @throws BrickStartError if neither this machine nor the file has what opens the folder. */
export function requireUnlocked(folder: string, brick: BrickIdentity, file: string | undefined) {
  // A service goes on naming the file after the operator has deleted it.
  const isDeleted = file !== undefined && !existsSync(file);
  if (isDeleted && unlockFolder(folder, brick, [])) return;
  if (unlockFolder(folder, brick, readRecoveryKeys(file))) return;
  throw lockedError(folder, file !== undefined);
}

export function noBrickIn(folder: string): BrickStartError {
  const make = "make one with `endisk init`, or join a cluster with --join and --token-file";
  const mend = "if it had one, mount its disk, or put the folder back";
  return new BrickStartError("invalid", `${folder} holds no brick: ${mend}; otherwise ${make}`);
}

/** Services repeat a brick's first command, so --join is accepted where it has done its work. */
function requireSameJoin(known: BrickIdentity, options: BrickOptions): void {
  const { dataFolder, join, log } = options;
  const holds = `${dataFolder} holds brick ${known.number}`;
  // With --bootstrap, --join says what to do once the folder is empty.
  if (known.origin === "init" && options.bootstrap === undefined) {
    const why = `${holds}, which has created a cluster of its own`;
    throw new BrickStartError("invalid", `--join: ${why}: leave that out, or give an empty folder`);
  }
  requireSameRole(dataFolder, known, join!);
  log(`${holds} of cluster ${known.clusterId}, which does not join again`, "info");
}

/** @throws BrickStartError if --spare or --witness is given for a brick that joined without. */
export function requireSameRole(
  folder: string,
  known: BrickIdentity,
  given: { spare?: boolean; witness?: boolean },
): void {
  const role = (["spare", "witness"] as const).find((name) => given[name] && !known[name]);
  if (role === undefined) return;
  const why = `${folder} holds brick ${known.number}, and only a new brick can become a ${role}`;
  throw new BrickStartError(
    "invalid",
    `--${role}: ${why}: leave that out, or give an empty folder`,
  );
}

/** A capacity that END has chosen keeps its share of a file system that has grown. */
export function withGrownDisk(folder: string, known: BrickIdentity): BrickIdentity {
  const fileSystemBytes = fileSystemBytesOf(folder);
  const growth = fileSystemBytes / (known.fileSystemBytes ?? Number.POSITIVE_INFINITY);
  if (growth < growthMin) return known;
  const capacityBytes = Math.floor((known.capacityBytes * growth) / MiB) * MiB;
  return { ...known, capacityBytes, fileSystemBytes };
}

/** The whole size of the file system that has this folder. */
export function fileSystemBytesOf(folder: string): number {
  return Math.max(1, spaceOf(statfsSync(folder)).sizeBytes);
}

/** The options that a brick remembers. Null keeps the stored value. */
type StoredOptions = Pick<
  BrickOptions,
  keyof BrickAddresses | "domain" | "deviceClass" | "capacityBytes"
>;

function chosenClass({ deviceClass }: StoredOptions) {
  return deviceClass && { deviceClass: deviceClass === "auto" ? undefined : deviceClass };
}

export function withOptions(known: BrickIdentity, options: StoredOptions): BrickIdentity {
  return {
    ...known,
    listen: options.listen ?? known.listen,
    portal: options.portal ?? known.portal,
    // Forget the stored discovery address if a new portal address is given.
    announce: options.announce ?? options.portal ?? known.announce,
    api: options.api ?? known.api,
    domain: options.domain ?? known.domain,
    ...chosenClass(options),
    capacityBytes: options.capacityBytes ?? known.capacityBytes,
    ...(options.capacityBytes !== null && { fileSystemBytes: undefined }),
  };
}

type NewBrick = Omit<BrickIdentity, "clusterId" | "number" | "uuid" | "origin" | "peers">;

/** A new brick's identity before it has a number. */
function newBrick(options: BrickOptions): NewBrick {
  for (const [name, value] of [
    ["--listen", options.listen],
    ["--portal", options.portal],
    ["--api", options.api],
  ]) {
    if (value === null) throw new BrickStartError("invalid", `${name} is required for a new brick`);
  }
  const brick: NewBrick = {
    version: formatVersions["brick.json"],
    begun: false,
    listen: options.listen!,
    portal: options.portal!,
    announce: options.announce ?? options.portal!,
    api: options.api!,
    domain: options.domain ?? "",
    ...chosenClass(options),
    capacityBytes: options.capacityBytes ?? offeredBytes(options.dataFolder, options.sharing ?? 1),
    ...(options.capacityBytes === null && {
      fileSystemBytes: fileSystemBytesOf(options.dataFolder),
    }),
  };
  requireUsable(brick);
  return brick;
}

function requireUsable(addresses: BrickAddresses): void {
  const fault = addressFault(addresses);
  if (fault !== null) throw new BrickStartError("invalid", fault);
}

/** A new brick, with the secret and the feature level of its cluster. */
interface Admitted {
  readonly identity: BrickIdentity;
  readonly secret: Buffer;
  readonly level: number;
}

function begin(options: BrickOptions): Admitted {
  const brick = newBrick(options);
  const { uuid } = beginJoining(options.dataFolder);
  const clusterId = randomBytes(16).toString("hex");
  const identity = { ...brick, clusterId, number: 1, uuid, origin: "init" as const, peers: [] };
  return { identity, secret: makeSecret(), level: ownLevels.newest };
}

async function joinOne(options: BrickOptions): Promise<Admitted> {
  const { address, token: given, spare, witness } = options.join!;
  const token = "file" in given ? readJoinToken(given.file) : given;
  const brick = { ...newBrick(options), ...(spare && { spare }), ...(witness && { witness }) };
  // Check the ports first, or the brick would use up its token and join, but never run.
  for (const address of [brick.listen, brick.api, ...(witness ? [] : [brick.portal])]) {
    await requireFree(parseAddress(address));
  }
  const told = advertisedAddresses(brick);
  for (;;) {
    const { uuid, hasAsked } = beginJoining(options.dataFolder);
    const reply: AdminReply<JoinGrant> = await joinCluster(address, token, {
      uuid,
      peerAddress: told.peer,
      portalAddress: told.portal,
      apiAddress: told.api,
      domain: brick.domain,
      capacityBytes: brick.capacityBytes,
      spare,
      witness,
      levels: { oldest: ownLevels.oldest, newest: ownLevels.newest },
    });
    if (reply.ok) {
      const { clusterId, number, secret, level = 1, peers } = reply.value;
      const role = witness ? "a witness" : `offering ${sizeText(brick.capacityBytes)}`;
      options.log(`joined cluster ${clusterId} as brick ${number}, ${role}`, "info");
      const identity = { ...brick, clusterId, number, uuid, origin: "join" as const, peers };
      return { identity, secret, level };
    }
    const { code, message } = reply.fault;
    const isRefused = code !== "unavailable" && code !== "failed";
    if (isRefused) endJoining(options.dataFolder);
    // The uuid saved by an earlier attempt may be why the join was refused. Retry with a new one.
    if (isRefused && hasAsked) continue;
    throw new BrickStartError(
      code === "refused" || code === "unavailable" ? code : "invalid",
      `joining at ${address}: ${message}`,
    );
  }
}

/** @throws BrickStartError if the file is missing, or holds no join token. */
export function readJoinToken(file: string): JoinToken {
  const text = readPrivateFile(file);
  if (text === null) throw new BrickStartError("invalid", `--token-file ${file} is missing`);
  const token = parseJoinToken(text);
  if (token !== null) return token;
  throw new BrickStartError("invalid", `--token-file ${file} does not hold a join token`);
}

/** The capacity that a brick has, or would get as one of several new ones. */
export function expectedCapacityBytes(folder: string, bricks: number): number {
  let existing = resolve(folder);
  while (!existsSync(existing)) existing = dirname(existing);
  const known = readIdentity(folder);
  return known ? withGrownDisk(folder, known).capacityBytes : offeredBytes(existing, bricks);
}

/** Default capacity of each of several new bricks on one file system. */
export function offeredBytes(folder: string, bricks: number): number {
  const share = (spaceOf(statfsSync(folder)).freeBytes * offeredShare) / bricks;
  return Math.max(brickCapacityMin, Math.floor(share / MiB) * MiB);
}
