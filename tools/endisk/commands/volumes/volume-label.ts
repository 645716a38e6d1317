import type { Command } from "commander";
import { splitLabel } from "../../../../brick/cluster/records/labels.ts";
import { printable } from "../../../../brick/printable.ts";
import { labelFilter } from "../../../../control/api/volumes/label-fields.ts";
import { labelKey, labelValue, volumeName } from "../../../../control/state/values.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

export type LabelOptions = { label?: string[] };

const collect = (given: string, earlier: string[] = []) => [...earlier, given];

export function addVolumeLabel(volume: Command): void {
  withClusterOptions(
    volume
      .command("label <NAME> [KEY=VALUE...]")
      .description("Set or remove labels of a volume; the others stay"),
  )
    .option("--remove <KEY>", "remove this label; may be repeated", collect)
    .action(
      async (given: string, texts: string[], options: AdminOptions & { remove?: string[] }) => {
        const name = parseOption("NAME", given, volumeName);
        const remove = (options.remove ?? []).map((key) => parseOption("--remove", key, labelKey));
        if (texts.length + remove.length === 0) {
          throw new UsageError("give labels or --remove, as in `volume label disk0 team=web`");
        }
        const fields = { name, set: labelsIn({ label: texts }), remove };
        await askAndPrint(options, "POST /v1/volumes/{name}/label", fields, (labelled) => {
          return labelsText(labelled) ?? `volume ${name} has no labels`;
        });
      },
    );
}

export function withLabelOption(command: Command): Command {
  return command.option("--label <KEY=VALUE>", "give it this label; may be repeated", collect);
}

export function withLabelFilter(command: Command): Command {
  return command.option("--label <KEY[=VALUE]>", "only those with this label");
}

export function labelFilterIn({ label }: { label?: string }): string | undefined {
  return parseOptional("--label", label, labelFilter) ?? undefined;
}

export function labelsIn({ label }: LabelOptions): Record<string, string> | undefined {
  const pairs = label?.map((text) => {
    const [key, value] = splitLabel(text);
    if (value === undefined) {
      throw new UsageError(
        `label "${printable(text)}" has no value: write KEY=VALUE, as in team=web`,
      );
    }
    return [parseOption("KEY", key, labelKey), parseOption("VALUE", value, labelValue)];
  });
  const twice = pairs?.find(([key], at) => pairs.findIndex(([other]) => other === key) < at);
  if (twice) throw new UsageError(`label ${twice[0]} is given twice, and takes one value`);
  return pairs && Object.fromEntries(pairs);
}

/** Lists the labels of a volume or snapshot. Null if it has none. */
export function labelsText({ labels }: { labels?: Record<string, string> | undefined }) {
  if (labels === undefined) return null;
  const rows = Object.entries(labels).map((pair) => pair.map(printable));
  return table(["label", "value"], rows);
}
