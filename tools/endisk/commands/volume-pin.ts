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
import { waitForHome } from "./wait-for-job.ts";

type HomeOptions = AdminOptions & { off?: boolean; wait?: boolean };

const homeHelp = `
The disk of that brick alone then has the whole volume, with its snapshots: \`endisk rescue\` gives
them back when all else is lost. The home takes one of the volume's copies, so this costs no more
space once garbage collection has removed the surplus. Writes do not wait for a home that is away or
full; it gets what it lacks later.`;

export function addVolumeHome(volume: Command): void {
  withClusterOptions(
    volume
      .command("home <NAME> [BRICK]")
      .description("Keep a full copy of a volume on one brick, its home"),
  )
    .option("--off", "keep no full copy any more")
    .option("--wait", "show the progress, and end once the copy is complete")
    .addHelpText("after", homeHelp)
    .action(async (given: string, brick: string | undefined, options: HomeOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if ((options.off === true) === (brick !== undefined)) {
        throw new UsageError(
          "give either the number of a BRICK, as in `volume home disk0 3`, or --off",
        );
      }
      const number = parseOptional("BRICK", brick, brickNumberSchema);
      const asked = await ask(options, (client) => client.volumeHome(name, number));
      const value = options.wait === true ? await waitForHome(options, asked) : asked;
      print(options, value, () => homeText(value) ?? `volume ${name} has no home any more`);
    });
}

/** How complete the full copy is; null: there is none. */
export function homeText({ name, home }: VolumeSummary): string | null {
  if (home === null) return null;
  const { brick, complete, progress, waitsFor } = home;
  if (complete) return `brick ${brick} has a full copy of volume ${name}`;
  const isCopied = progress.totalBytes > 0 && progress.doneBytes === progress.totalBytes;
  const how = isCopied ? "it still gets the volume's map" : progressText(progress);
  const waits = waitsFor === "" ? "" : `; ${waitsFor}`;
  return `brick ${brick} is to have a full copy of volume ${name}: ${how}${waits}`;
}

/** Which volumes have lost their home with a brick that was removed; "": none has. */
export function homesEndedText(volumes: readonly VolumeSummary[], number: number): string {
  const ended = volumes.filter(({ home }) => home?.brick === number);
  return ended
    .map(({ name }) => {
      const next = `\`endisk volume home ${name} BRICK\` gives it another`;
      return `\nvolume ${name} had its home there, and has none now: ${next}`;
    })
    .join("");
}
