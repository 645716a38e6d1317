import type { Command } from "commander";
import { progressText } from "../../../../brick/metrics/progress.ts";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import type { Protection, Volume } from "../../../../control/api/resources/cluster-resources.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { classSetting, codeSetting } from "../../../../control/state/values.ts";
import {
  copiesSchema,
  parseOption,
  parseOptional,
  shareSchema,
} from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

export type ProtectionOptions = {
  copies?: string;
  code?: string;
  compress?: boolean;
  deviceClass?: string;
};

export const volumeClassOption = [
  "--device-class <CLASS>",
  "kind of disk that its data prefer: ssd, hdd or none",
] as const;

/** The options of a command whose new volume is protected like its source by default. */
export function withProtectionOptions(command: Command): Command {
  return command
    .option("--copies <N>", "number of bricks that keep a copy of the data")
    .option("--code <K+M>", "erasure code for cold data, such as 4+2, or off")
    .option("--compress", "compress cold data")
    .option("--no-compress", "compress no data")
    .option(...volumeClassOption);
}

/** The fields of a request for the options that `volume create` and `volume set` share. */
export function protectionFields({ copies, code, compress, deviceClass }: ProtectionOptions) {
  return {
    copies: parseOptional("--copies", copies, copiesSchema) ?? undefined,
    code: parseOptional("--code", code, codeSetting) ?? undefined,
    compress,
    deviceClass: parseOptional("--device-class", deviceClass, classSetting) ?? undefined,
  };
}

export function addVolumeCodes(volume: Command): void {
  withClusterOptions(
    volume
      .command("codes")
      .description(
        "Compare copies and erasure codes: their cost, safety and space on this cluster",
      ),
  )
    .option("--uptime <SHARE>", "share of the time that a brick is up, for the availability", "99%")
    .action((options: AdminOptions & { uptime: string }) => {
      const uptime = parseOption("--uptime", options.uptime, shareSchema);
      return askAndPrint(options, "GET /v1/codes", { uptime }, ({ items }) => {
        return `${codesText(items)}\n\nAvailability is that of a chunk, if each brick is up ${options.uptime} of the time.`;
      });
    });
}

function codesText(all: readonly Protection[]): string {
  const nameOf = ({ code, copies }: Protection) => (code ? `--code ${code}` : `--copies ${copies}`);
  const rows = all.map((one) => [
    nameOf(one),
    `${one.cost}x`,
    one.bricksMin,
    counted(one.survivesBricks, "brick"),
    ...(one.obstacle ? ["-", "-"] : [`${one.survivesDomains}`, sizeText(one.fitsBytes)]),
    `${(Math.floor(1e9 * one.availability + 1e-3) / 1e7).toFixed(7)} %`,
  ]);
  const notes = all.flatMap(
    (one) => one.obstacle ?? (one.warning ? `${nameOf(one)}: ${one.warning}` : []),
  );
  const heads = ["protection", "space", "bricks needed", "survives", "or machines, racks"];
  const shown = table([...heads, "still fits", "availability"], rows);
  return notes.length === 0 ? shown : `${shown}\n\n${notes.join("\n")}`;
}

/** Says what is protected how now, and what that saves. Null if all is in plain copies. */
export function codingText({ name, copies, code, coding }: Volume): string | null {
  if (coding === undefined) return null;
  const { dataBytes, codedBytes, waitingBytes, dueBytes, storedBytes, waitsFor } = coding;
  if (!coding.counted) return `END is counting how the data of volume ${name} are stored`;
  if (dataBytes === 0) return null;
  const waits = waitsFor === undefined ? "" : `; it waits: ${waitsFor}`;
  const savedBytes = Math.max(0, copies * dataBytes - storedBytes);
  const lines = [
    code &&
      `${sizeText(codedBytes)} of ${sizeText(dataBytes)} are in code ${code}, snapshots included`,
    waitingBytes > dueBytes && `${sizeText(waitingBytes - dueBytes)} wait until they are cold`,
    dueBytes > 0 && `${sizeText(dueBytes)} are being converted: ${progressText(coding)}${waits}`,
    `${sizeText(dataBytes)} take ${sizeText(storedBytes)} on the bricks (${(storedBytes / dataBytes).toFixed(2)} times), ${sizeText(savedBytes)} less than in plain copies`,
  ];
  return lines.filter(Boolean).join("\n");
}
