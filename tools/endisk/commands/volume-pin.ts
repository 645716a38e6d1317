import type { Command } from "commander";
import { progressText } from "../../../brick/metrics/progress.ts";
import type { VolumeSummary } from "../../../control/api/api.ts";
import { volumeName } from "../../../control/state/values.ts";
import {
  brickNumberSchema,
  parseOption,
  parseOptional,
  UsageError,
} from "../command-line/options.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { waitForPin } from "./wait-for-job.ts";

type PinOptions = AdminOptions & { off?: boolean; wait?: boolean };

const pinHelp = `
The disk of that brick alone then has the whole volume, with its snapshots: \`endisk rescue\` gives
them back when all else is lost. The pinned brick takes one of the volume's copies, so this costs no more
space once garbage collection has removed the surplus. Writes do not wait for a pinned brick that is away or
full; it gets what it lacks later.`;

export function addVolumePin(volume: Command): void {
  withClusterOptions(
    volume
      .command("pin <NAME> [BRICK]")
      .description("Keep a full copy of a volume on one brick, its pinned brick"),
  )
    .option("--off", "keep no full copy any more")
    .option("--wait", "show the progress, and end once the copy is complete")
    .addHelpText("after", pinHelp)
    .action(async (given: string, brick: string | undefined, options: PinOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if ((options.off === true) === (brick !== undefined)) {
        throw new UsageError(
          "give either the number of a BRICK, as in `volume pin disk0 3`, or --off",
        );
      }
      const number = parseOptional("BRICK", brick, brickNumberSchema);
      const asked = await ask(options, (client) => client.volumePin(name, number));
      const value = options.wait === true ? await waitForPin(options, asked) : asked;
      print(options, value, () => pinText(value) ?? `volume ${name} has no pinned brick any more`);
    });
}

/** How complete the full copy is; null: there is none. */
export function pinText({ name, pin }: VolumeSummary): string | null {
  if (pin === null) return null;
  const { brick, complete, progress, waitsFor } = pin;
  if (complete) return `brick ${brick} has a full copy of volume ${name}`;
  const isCopied = progress.totalBytes > 0 && progress.doneBytes === progress.totalBytes;
  const how = isCopied ? "it still gets the volume's map" : progressText(progress);
  const waits = waitsFor === "" ? "" : `; ${waitsFor}`;
  return `brick ${brick} is to have a full copy of volume ${name}: ${how}${waits}`;
}

/** Which volumes have lost their pinned brick with a brick that was removed; "": none has. */
export function pinsEndedText(volumes: readonly VolumeSummary[], number: number): string {
  const ended = volumes.filter(({ pin }) => pin?.brick === number);
  return ended
    .map(({ name }) => {
      const next = `\`endisk volume pin ${name} BRICK\` gives it another`;
      return `\nvolume ${name} had its pinned brick there, and has none now: ${next}`;
    })
    .join("");
}
