import type { Command } from "commander";
import type { IoLimits } from "../../../../brick/cluster/records/io-limits.ts";
import type { Volume } from "../../../../control/api/resources/cluster-resources.ts";
import { limitsText } from "../../../../control/state/counted-text.ts";
import { volumeName } from "../../../../control/state/values.ts";
import {
  bandwidthLimitSchema,
  iopsLimitSchema,
  parseOption,
  parseOptional,
  UsageError,
} from "../../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

export type LimitOptions = { iops?: string; bandwidth?: string };

const limitHelp = `
The limits hold for all hosts and portals together, with a burst of one second. Commands above them
wait. A limit that is not named stays as it is. Rebuilds, backups and mirrors are not limited.`;

export function addVolumeLimit(volume: Command): void {
  const limit = volume.command("limit <NAME>");
  withLimitOptions(withClusterOptions(limit.description("Limit a volume's IOPS and bandwidth")))
    .addHelpText("after", limitHelp)
    .action(async (given: string, options: AdminOptions & LimitOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if (options.iops === undefined && options.bandwidth === undefined) {
        throw new UsageError("give --iops or --bandwidth, as in `volume limit disk0 --iops 2000`");
      }
      const input = { name, ...limitsIn(options) };
      await askAndPrint(options, "POST /v1/volumes/{name}/limit", input, (limited) => {
        return limitText(limited) ?? `volume ${name} has no limits`;
      });
    });
}

export function withLimitOptions(command: Command): Command {
  return command
    .option("--iops <NUMBER>", "the most commands a second, at least 100; or none")
    .option("--bandwidth <SIZE>", "the most bytes a second, at least 8MiB; or none");
}

export function limitsIn({ iops, bandwidth }: LimitOptions): IoLimits {
  return {
    iops: parseOptional("--iops", iops, iopsLimitSchema) ?? undefined,
    bytesPerSecond: parseOptional("--bandwidth", bandwidth, bandwidthLimitSchema) ?? undefined,
  };
}

/** The field `limits` for a new volume. It is absent if no option names a limit. */
export function newLimits(options: LimitOptions): IoLimits | undefined {
  return (options.iops ?? options.bandwidth) === undefined ? undefined : limitsIn(options);
}

/** Describes the volume's limits. Null if it has none. */
export function limitText({ name, limits }: Volume): string | null {
  return limits === undefined ? null : `volume ${name} is limited to ${limitsText(limits)}`;
}
