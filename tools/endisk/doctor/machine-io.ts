import { join } from "node:path";
import { machineMemoryBytes } from "../../../brick/memory/machine-memory-io.ts";
import { realPathOf } from "../../linux/disks-io.ts";
import { mountPointsIn } from "../../linux/mounts.ts";
import { namesAt, textAt } from "../../linux/optional-files-io.ts";
import { runProgram } from "../../linux/run-program-io.ts";
import { outerHosts } from "../command-line/options.ts";
import { openFilesMax } from "../runtime/open-files-io.ts";
import { lackOf } from "../server/machine-needs.ts";
import { thisMachine } from "../server/machine-needs-io.ts";
import type { Finding } from "./findings.ts";
import { folderFacts } from "./folder-io.ts";
import { linkFacts } from "./links-io.ts";
import { hugePagesPath, judgeMachine } from "./machine-checks.ts";

const unitsFolder = "/etc/systemd/system";
const clockAnswerMsMax = 3000;

/**
 * Checks whether this machine can run a brick in each of the folders, which may be empty or not
 * exist yet. It changes nothing, and takes up to a second for each folder on a slow disk.
 */
export async function examineMachine(folders: readonly string[]): Promise<Finding[]> {
  const processor = thisMachine();
  const mountUnits = namesAt(unitsFolder).filter((name) => name.endsWith(".mount"));
  const devices = new Set(outerHosts().map(({ device }) => device));
  return judgeMachine({
    processor,
    // A library that needs a newer processor would kill this process.
    libraryFault: lackOf(processor) === null ? await libraryFault() : null,
    memoryBytes: machineMemoryBytes(),
    openFilesMax: openFilesMax(),
    isClockSynchronized: await isClockSynchronized(),
    hasHugePages: !textAt(hugePagesPath).includes("[never]"),
    fstabPoints: mountPointsIn(textAt("/etc/fstab")).map(realPathOf),
    unitPoints: mountUnits.flatMap(
      (name) => /^Where=(.+)/m.exec(textAt(join(unitsFolder, name)))?.[1] ?? [],
    ),
    folders: folders.map(folderFacts),
    links: [...devices].map((device) => linkFacts(device)),
  });
}

async function libraryFault(): Promise<string | null> {
  try {
    await import("../../../brick/platform/linux/platform-io.ts");
    return null;
  } catch (error) {
    return (error as Error).message.split("\n")[0]!;
  }
}

async function isClockSynchronized(): Promise<boolean | null> {
  const args = ["show", "--property=NTPSynchronized", "--value"];
  const { exit, stdout } = await runProgram("timedatectl", args, { timeoutMs: clockAnswerMsMax });
  return exit === 0 ? stdout.trim() === "yes" : null;
}
