import type { Command } from "commander";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { SpaceReport } from "../../../control/api/resources/space-resources.ts";
import { countTexts, partsShown } from "../../../control/api/resources/space-text.ts";
import { volumeName } from "../../../control/state/values.ts";
import { parseOptional } from "../command-line/options.ts";
import { table } from "../command-line/table.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";

export function addSpace(endisk: Command): void {
  withClusterOptions(endisk.command("space [VOLUME]")).action(
    (given: string | undefined, options: AdminOptions) => {
      const volume = parseOptional("VOLUME", given, volumeName) ?? undefined;
      return askAndPrint(options, "GET /v1/space", { volume }, spaceText);
    },
  );
}

export function spaceText({ count, cluster, volumes }: SpaceReport): string {
  const rows = volumes.map((volume) => [
    volume.deleted ? `${volume.name} (deleted)` : volume.name,
    ...[volume.dataBytes, volume.historyBytes, volume.sharedBytes].map((bytes) => sizeText(bytes)),
    volume.snapshots,
  ]);
  const heads = ["volume", "own data", "history", "shared", "snapshots"];
  const parts =
    cluster && partsShown(cluster.parts).map(({ name, bytes }) => [name, signed(bytes)]);
  return [
    rows.length === 0 ? "no volumes" : table(heads, rows),
    parts && table(["used, with all copies", sizeText(cluster.usedBytes)], parts),
    countTexts[count],
  ]
    .filter(Boolean)
    .join("\n\n");
}

function signed(bytes: number): string {
  return `${bytes < 0 ? "-" : ""}${sizeText(Math.abs(bytes))}`;
}
