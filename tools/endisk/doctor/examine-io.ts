import { join } from "node:path";
import { installedBricks } from "../../linux/installed-bricks-io.ts";
import { brickNumbersUnder, bricksUnder, dataFolderDefault } from "../client/find-cluster-io.ts";
import { examineBricks } from "./bricks-io.ts";
import type { Finding } from "./findings.ts";
import { examineHost, isHost } from "./host-io.ts";
import { examineMachine } from "./machine-io.ts";

/** The folders of the bricks in `given`, or else of all bricks that this machine is to run. */
export function foldersToExamine(given: readonly string[]): string[] {
  if (given.length > 0) {
    const folders = given.map((folder) => ({ folder, bricks: bricksIn(folder) }));
    return [...new Set(folders.flatMap(({ folder, bricks }) => (bricks[0] ? bricks : [folder])))];
  }
  // An installed brick whose disk is not mounted has no files by which it could be found.
  const installed = installedBricks();
  return installed.length > 0 ? installed : bricksIn(dataFolderDefault);
}

function bricksIn(folder: string): string[] {
  try {
    return bricksUnder(folder);
  } catch {
    // The checks report why a brick cannot be read.
    const children = brickNumbersUnder(folder).map((number) => join(folder, `brick-${number}`));
    return children.length > 0 ? children : [folder];
  }
}

/**
 * Every check that applies to this machine: as a host, and for bricks in `folders`. A machine that
 * is neither yet is examined for bricks, unless `asHost` is set.
 */
export async function examine(folders: readonly string[], asHost = isHost()): Promise<Finding[]> {
  const forBricks = folders.length > 0 || !asHost;
  return [
    ...(forBricks ? [...(await examineMachine(folders)), ...(await examineBricks(folders))] : []),
    ...(asHost ? await examineHost() : []),
  ];
}
