import type { Command } from "commander";
import { selectorText, type VolumeSelector } from "../../../../brick/cluster/records/selectors.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { labelCondition, volumeName } from "../../../../control/state/values.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { givenProject } from "../project.ts";
import { labelFilterIn } from "../volumes/volume-label.ts";

/** How `snapshot schedule` and `backup schedule` choose their volumes. */

export interface SelectorOptions {
  all?: true;
  project?: string;
  label?: string;
  exceptLabel?: string;
  off?: boolean;
}

interface Selection {
  readonly volumes: readonly string[];
  readonly selector?: VolumeSelector | undefined;
}

export function withSelectorOptions(command: Command): Command {
  return command
    .option("--all", "all volumes, also later ones")
    .option("--project <PROJECT>", "the volumes of this project, also later ones")
    .option("--label <KEY[=VALUE]>", "the volumes with this label, also later ones")
    .option("--except-label <KEY[=VALUE]>", "leave out the volumes with this label");
}

/** The fields of the request. Throws a UsageError unless the volumes are chosen in one way. */
export function selectionIn(names: readonly string[], options: SelectorOptions) {
  const [project, label] = [givenProject(options), labelFilterIn(options)];
  const exceptLabel = parseOptional("--except-label", options.exceptLabel, labelCondition);
  if ([names.length > 0, options.all, project ?? label].filter(Boolean).length !== 1) {
    throw new UsageError(
      "choose volumes in one way: by name, by --all, or by --project and --label",
    );
  }
  if (exceptLabel !== null && (names.length > 0 || options.off)) {
    throw new UsageError("--except-label needs --keep, and --all, --project or --label");
  }
  if (names.length === 0)
    return { selector: { project, label, ...(exceptLabel && { exceptLabel }) } };
  return { volumes: names.map((name) => parseOption("VOLUME", name, volumeName)) };
}

export function selectionName({ volumes, selector }: Selection): string {
  return selector === undefined ? volumes.join(", ") : selectorText(selector);
}

/** Also says how many volumes a selector covers, so `volumes` must list them all. */
export function selectionText(selection: Selection): string {
  const count = selection.selector ? ` (${counted(selection.volumes.length, "volume")} now)` : "";
  return selectionName(selection) + count;
}

/** Points out a selector that may be mistyped, and volumes that `--off` has left scheduled. */
export function noteSelections(
  schedules: readonly Selection[],
  names: readonly string[],
  { off }: SelectorOptions,
): void {
  for (const { selector, volumes } of schedules) {
    if (selector === undefined) continue;
    const schedule = `the schedule of ${selectorText(selector)}`;
    const still = off ? names.filter((name) => volumes.includes(name)) : [];
    if (volumes.length === 0) sayNote(`${schedule} matches no volume yet`);
    if (still.length > 0)
      sayNote(`${schedule} still covers ${still.join(", ")}; see --except-label`);
  }
}
