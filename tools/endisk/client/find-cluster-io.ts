import { lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { readSecret, secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { installedBricks, missingBrickText } from "../../linux/installed-bricks-io.ts";
import { addressHere, addressSchema, parseOption } from "../command-line/options.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { rememberedFolder } from "../data-folder/known-clusters-io.ts";
import { lockedText } from "../keys/locked-folder-io.ts";

/**
 * How a command finds its cluster. Addresses come from --api, else from the folder given as --data,
 * else from ENDISK_API, else from the default data folder, else from the installed bricks. The
 * secret comes from the data folder, or from the folder that a brick at that address used on this
 * machine under this user.
 */

export const upFolderDefault = "./endisk-data";
/** In a container, commands find the folder of the bricks that run there. */
export const dataFolderDefault =
  process.env.ENDISK_BRICK_DATA || process.env.ENDISK_UP_DATA || upFolderDefault;

export interface ClusterOptions {
  api?: string;
  data?: string;
}

export interface FoundCluster {
  addresses: string[];
  secret: Buffer;
  /** The folder in which the cluster's secret was found. */
  secretFolder: string;
  /** Differing secrets in the folders of the cluster's other bricks, if there are any. */
  otherSecrets?: Buffer[];
  /** The known data folders of the cluster's bricks on this machine. */
  brickFolders: string[];
}

/** The addresses that the user has named, if any. */
export function givenAddresses({ api, data }: ClusterOptions): string[] | undefined {
  // --data overrides ENDISK_API, so that a forgotten variable cannot select another cluster.
  const given = api ?? (data === undefined ? process.env.ENDISK_API || undefined : undefined);
  const from = api === undefined ? "ENDISK_API" : "--api";
  return given?.split(",").map((text) => addressHere(parseOption(from, text, addressSchema)));
}

export function findCluster(options: ClusterOptions): FoundCluster {
  const folder = options.data ?? dataFolderDefault;
  const addresses = givenAddresses(options);
  if (addresses !== undefined) {
    const folders = [...bricksHere(options), ...addresses.flatMap(rememberedFolder)];
    const ours = folders.filter((brick) => hasApiAt(brick, addresses));
    // The folder may contain only a copy of the secret. If the user named it, no other secret is
    // tried: an old copy would seem to work after a rotation.
    const isCopy = options.data !== undefined && readIdentity(folder) === null;
    const copy = isCopy ? secretIn([folder]) : null;
    if (copy !== null) return { addresses, brickFolders: ours, ...copy };
    const found = secretIn([...ours, folder, ...folders]);
    if (found !== null)
      return { addresses, brickFolders: ours, ...found, ...othersIn(ours, found) };
    throw new CommandError(
      exitCode.refused,
      `no cluster secret for ${addresses}: give the folder of one of its bricks with --data, or name a token file in ENDISK_API_TOKEN_FILE`,
    );
  }
  const bricks = bricksHere(options);
  const found = secretIn(bricks);
  if (found === null && bricks.some((brick) => secretFolderOf(brick) !== brick)) {
    throw new CommandError(exitCode.refused, `${lockedText(bricks[0]!)}; see docs/guides/keys.md`);
  }
  if (found === null) {
    const [installed] = options.data === undefined && bricks.length === 0 ? installedBricks() : [];
    const none = `no cluster in ${folder}: give --data DIR or --api HOST:PORT, or name a token file in ENDISK_API_TOKEN_FILE`;
    throw new CommandError(exitCode.unavailable, installed ? missingBrickText(installed) : none);
  }
  const identities = bricks.map((brick) => readIdentity(brick)!);
  // Peer addresses saved at join time may be stale, so a local brick's own address wins.
  const byNumber = new Map(identities.map(({ number, api }) => [number, addressHere(api)]));
  for (const { number, apiAddress } of identities.flatMap(({ peers }) => peers)) {
    if (!byNumber.has(number)) byNumber.set(number, apiAddress);
  }
  const secrets = { ...found, ...othersIn(bricks, found) };
  return { addresses: [...byNumber.values()], brickFolders: bricks, ...secrets };
}

/** The bricks in the folder that was given, else in the default folder, else the installed ones. */
export function bricksHere({ data }: ClusterOptions): string[] {
  if (data !== undefined) return bricksUnder(data);
  const bricks = bricksUnder(dataFolderDefault);
  const installed = installedBricks();
  // Another user's ./endisk-data must not divert root's commands from the machine's own cluster.
  const isOwn = bricks.length > 0 && lstatSync(dataFolderDefault).uid === process.getuid?.();
  return isOwn || installed.length === 0 ? bricks : installed.flatMap(bricksUnder);
}

/** The folder of a brick that was removed or left out keeps its old secret after a rotation. */
function othersIn(folders: readonly string[], { secret }: { secret: Buffer }) {
  const otherSecrets = folders
    .flatMap((folder) => readSecret(folder) ?? [])
    .filter((other) => !other.equals(secret));
  return otherSecrets.length > 0 ? { otherSecrets } : {};
}

export function hasApiAt(brickFolder: string, addresses: readonly string[]): boolean {
  const api = readIdentity(brickFolder)?.api;
  return api !== undefined && addresses.includes(addressHere(api));
}

function secretIn(
  folders: readonly string[],
): Pick<FoundCluster, "secret" | "secretFolder"> | null {
  for (const secretFolder of folders) {
    const secret = readSecret(secretFolder);
    if (secret !== null) return { secret, secretFolder };
  }
  return null;
}

/** The folder itself if it holds a brick, else the brick folders that `endisk up` keeps in it. */
export function bricksUnder(folder: string): string[] {
  const numbers = brickNumbersUnder(folder);
  const children = numbers.map((number) => join(folder, `brick-${number}`));
  return [folder, ...children].filter((brick) => readIdentity(brick) !== null);
}

/** The numbers k of all folders DIR/brick-k, in order. */
export function brickNumbersUnder(folder: string): number[] {
  let names: string[];
  try {
    names = readdirSync(folder);
  } catch {
    return [];
  }
  const numbers = names.flatMap((name) => {
    const match = /^brick-([1-9]\d{0,4})$/.exec(name);
    return match === null ? [] : [Number(match[1])];
  });
  return numbers.sort((a, b) => a - b);
}
