import { readPrivateFile } from "../../../control/api/api-secret-io.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { apiClient } from "../../../control/api/client/api-client-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { parseTokenText, type TokenFile, tokenFile } from "../command-line/token-file.ts";
import { type ClusterOptions, findCluster, givenAddresses } from "./find-cluster-io.ts";
import { startingBricks } from "./starting-bricks-io.ts";

/**
 * A command calls its cluster with the token file that ENDISK_API_TOKEN_FILE names, and else with
 * the cluster secret. --data overrides the variable, as it does ENDISK_API.
 */

/** How long a command waits for a local brick that is still starting. */
const startMsMax = 60_000;

/** By path. A file is read once, because it may be a pipe from a password manager. */
const tokenFiles = new Map<string, TokenFile>();

/** Null if the command uses the cluster secret. */
export function tokenInUse(options: ClusterOptions): TokenFile | null {
  const path = process.env.ENDISK_API_TOKEN_FILE;
  if (!path || options.data !== undefined) return null;
  const file = tokenFiles.getOrInsertComputed(path, readTokenFile);
  return { ...file, addresses: givenAddresses(options) ?? file.addresses };
}

function readTokenFile(path: string): TokenFile {
  const text = readPrivateFile(path);
  if (text !== null) {
    return parseTokenText(tokenFile, { text, path, writer: "endisk api-token add --out" });
  }
  // The value is not quoted, because it may be the token itself.
  throw new CommandError(
    exitCode.refused,
    "the file that ENDISK_API_TOKEN_FILE names does not exist",
  );
}

export function clusterAddresses(options: ClusterOptions): string[] {
  return (tokenInUse(options) ?? findCluster(options)).addresses;
}

interface Manner {
  /** The caller's name for the event log. A token has its own. */
  readonly by?: string;
  /** The time limit of each call. With one, a brick that is starting is not waited for. */
  readonly deadlineMs?: number;
}

export async function connect(options: ClusterOptions, manner: Manner): Promise<Api> {
  const token = tokenInUse(options);
  if (token !== null) {
    // Import late: it loads all of node:https.
    const { commandClient } = await import("../../../control/api/client/token-client-io.ts");
    return commandClient(token, manner.deadlineMs);
  }
  const cluster = findCluster(options);
  const folders = manner.deadlineMs === undefined ? cluster.brickFolders : [];
  const isStarting = startingBricks(folders, startMsMax, (line) => {
    process.stderr.write(`endisk: ${line}\n`);
  });
  return apiClient({ ...cluster, ...manner, isStarting });
}
