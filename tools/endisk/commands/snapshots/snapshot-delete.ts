import type { Command } from "commander";
import type { Snapshot } from "../../../../control/api/resources/snapshot-resources.ts";
import { snapshotName, volumeName } from "../../../../control/state/values.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

type DeleteOptions = AdminOptions & { volume?: string; from?: string; to?: string };

export function addSnapshotDelete(snapshot: Command): void {
  withClusterOptions(
    snapshot
      .command("delete [NAME...]")
      .description("Delete snapshots, by name or as a range; clones of them stay as they are")
      .option("--from <NAME>", "a range: this snapshot and the newer ones")
      .option("--to <NAME>", "a range: this snapshot and the older ones")
      .option("--volume <VOLUME>", "needed if several volumes have a snapshot of that name"),
  )
    .addHelpText("after", "\nWith --dry-run it says what they free together.")
    .action(async (given: string[], options: DeleteOptions) => {
      const names = given.map((name) => parseOption("NAME", name, snapshotName));
      const volume = parseOptional("--volume", options.volume, volumeName) ?? undefined;
      const from = parseOptional("--from", options.from, snapshotName) ?? undefined;
      const to = parseOptional("--to", options.to, snapshotName) ?? undefined;
      const isRange = (from ?? to) !== undefined;
      if (isRange === names.length > 0) {
        throw new UsageError("give either the NAME of each snapshot, or a range: --from, --to");
      }
      if (names.length === 1) {
        const fields = { name: names[0]!, volume };
        return askAndPrint(options, "POST /v1/snapshots/{name}/delete", fields, deletedText);
      }
      const fields = isRange ? { from, to, volume } : { names, volume };
      await askAndPrint(options, "POST /v1/snapshots/delete", fields, ({ items }) =>
        items.map(deletedText).join("\n"),
      );
    });
}

function deletedText({ name, volumes }: Snapshot): string {
  return `snapshot ${name} of ${volumes.join(", ")} is deleted`;
}
