import { existsSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { disksPerBrickMax } from "../../../../control/node/disk-report.ts";
import { disksUnder, realPathOf } from "../../../linux/disks-io.ts";
import { installedBricks } from "../../../linux/installed-bricks-io.ts";
import { runProgram } from "../../../linux/run-program-io.ts";
import { withExamples } from "../../command-line/help.ts";
import { UsageError } from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { readIndexLink } from "../../data-folder/index-link-io.ts";
import { type HealthFile, writeHealthFile } from "../../disk-health/health-file-io.ts";
import { diskReportOf, smartctlArgs } from "../../disk-health/smart.ts";
import { storeFolderName } from "../../server/start-space-io.ts";
import { print } from "../admin.ts";

export function addDiskHealth(endisk: Command): void {
  withExamples(
    endisk
      .command("disk-health [DIR...]")
      .option("--save", "leave the result for the bricks, which report it in `endisk status`")
      .option("--json", "print the answer as JSON")
      .action(checkDisks),
    ["endisk disk-health", "for all installed bricks"],
    ["endisk disk-health --save /srv/disk1", "from cron, without the package"],
  );
}

async function checkDisks(given: string[], options: { save?: boolean; json?: boolean }) {
  const missing = given.find((folder) => !existsSync(folder));
  if (missing !== undefined) throw new UsageError(`the folder ${missing} does not exist`);
  const folders = (given.length > 0 ? given : installedBricks()).map(realPathOf);
  const devices = new Map(folders.map((folder) => [folder, devicesOf(folder)]));
  const checks = [...new Set([...devices.values()].flat())].map(async (device) =>
    diskReportOf(device, await runProgram("smartctl", [...smartctlArgs, device])),
  );
  const reports = await Promise.all(checks);
  const bricks = [...devices].map(([folder, own]) => {
    return [folder, reports.filter(({ device }) => own.includes(device))] as const;
  });
  const found = { checkedMs: Date.now(), bricks: Object.fromEntries(bricks) } as const;
  if (options.save) writeHealthFile(found);
  print(options, found, () => healthText(found));
}

/** The disks that hold a brick's log and its index. */
function devicesOf(folder: string): string[] {
  const disks = [folder, ...indexFolderOf(join(folder, storeFolderName))].flatMap(disksUnder);
  return [...new Set(disks.map(({ name }) => `/dev/${name}`))].slice(0, disksPerBrickMax);
}

function indexFolderOf(store: string): string[] {
  try {
    const folder = readIndexLink(store)?.folder;
    return folder?.startsWith("/") ? [folder] : [];
  } catch {
    // The disk of a brick whose files cannot be read needs its check most of all.
    return [];
  }
}

function healthText({ bricks }: HealthFile): string {
  const rows = Object.entries(bricks).flatMap(([folder, disks]) => {
    if (disks.length === 0) return [[folder, "-", "-", "-", "unknown: no disk was found under it"]];
    return disks.map(({ device, model, wearPercent, health, why }) => [
      ...[folder, device, model || "-"],
      wearPercent === undefined ? "-" : `${wearPercent} %`,
      why === "" ? health : `${health}: ${why}`,
    ]);
  });
  if (rows.length === 0) return "no brick is installed on this machine; name a brick's folder";
  return table(["brick", "disk", "model", "worn", "health"], rows);
}
