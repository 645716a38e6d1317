import type { Command } from "commander";
import { progressText } from "../../../../brick/metrics/progress.ts";
import type { Volume } from "../../../../control/api/resources/cluster-resources.ts";
import { volumeName } from "../../../../control/state/values.ts";
import {
  brickNumberSchema,
  parseOption,
  parseOptional,
  UsageError,
} from "../../command-line/options.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";
import { waitForPin } from "../wait-for-job.ts";

type PinOptions = AdminOptions & { off?: boolean; wait?: boolean };

const pinHelp = `
The disk of that brick alone then has the whole volume, with its snapshots: \`endisk rescue\` gives
them back when all else is lost. The pinned copy counts as one of the volume's copies, so it costs
no more space once garbage collection has removed the surplus. Writes do not wait for a pinned brick
that is down or full; it catches up later.`;

export function addVolumePin(volume: Command): void {
  withClusterOptions(
    volume.command("pin <NAME> [BRICK]").description("Keep a full copy of a volume on one brick"),
  )
    .option("--off", "unpin the volume")
    .option("--wait", "show the progress, and end once the copy is complete")
    .addHelpText("after", pinHelp)
    .action(async (given: string, brick: string | undefined, options: PinOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if ((options.off === true) === (brick !== undefined)) {
        throw new UsageError(
          "give either the number of a BRICK, as in `volume pin disk0 3`, or --off",
        );
      }
      const number = parseOptional("BRICK", brick, brickNumberSchema) ?? undefined;
      const asked = await ask(options, "POST /v1/volumes/{name}/pin", { name, brick: number });
      const value = options.wait === true ? await waitForPin(options, asked) : asked;
      print(options, value, () => pinText(value) ?? `volume ${name} has no pinned copy any more`);
    });
}

/** Describes how complete the volume's pinned copy is. Null if the volume has none. */
export function pinText({ name, pin }: Volume): string | null {
  if (pin === undefined) return null;
  const { brick, complete, doneBytes, totalBytes, waitsFor } = pin;
  if (complete) return `brick ${brick} has a full copy of volume ${name}`;
  const isCopied = totalBytes !== undefined && doneBytes === totalBytes;
  const how = isCopied ? "it still gets the volume's map" : progressText(pin);
  const waits = waitsFor === undefined ? "" : `; ${waitsFor}`;
  return `brick ${brick} is to have a full copy of volume ${name}: ${how}${waits}`;
}

/** Lists the volumes that lose their pinned copy with this brick, or returns "". */
export function pinsEndedText(volumes: readonly Volume[], number: number): string {
  const ended = volumes.filter(({ pin }) => pin?.brick === number);
  return ended
    .map(({ name }) => {
      const next = `\`endisk volume pin ${name} BRICK\` gives it another`;
      return `\nvolume ${name} had its pinned copy there, and has none now: ${next}`;
    })
    .join("");
}
