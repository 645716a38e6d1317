import type { Command } from "commander";
import { z } from "zod";
import { exactDurationText } from "../../../brick/metrics/duration-text.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { volumeBytesStep } from "../../../brick/sizes.ts";
import type { Session } from "../../../control/api/resources/cluster-resources.ts";
import type { Project } from "../../../control/api/resources/project-resources.ts";
import { bricksText, limitsText } from "../../../control/state/counted-text.ts";
import { credit, projectName } from "../../../control/state/values.ts";
import { withExamples } from "../command-line/help.ts";
import {
  brickNumberSchema,
  copiesSchema,
  isWord,
  parseOption,
  parseOptional,
  rateSchema,
  sizeSchema,
  UsageError,
  wholeNumberSchema,
} from "../command-line/options.ts";
import { resourceTable } from "../command-line/resource-table.ts";
import { longDurationSchema } from "../command-line/time-options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";
import { type LimitOptions, limitsIn, withLimitOptions } from "./volumes/volume-limit.ts";

type SettingOptions = AdminOptions &
  LimitOptions & {
    provisioned?: string;
    volumes?: string;
    snapshots?: string;
    copies?: string;
    share?: string;
    lock?: string;
    quota?: string;
    brick?: string[];
    credit?: string;
    bandwidthPerTib?: string;
  };

const countSchema = wholeNumberSchema(0, 1_000_000);
// A size without a unit is in bytes, and such a quota would stop the project's writes at once.
const quotaSchema = sizeSchema.refine(
  (bytes) => bytes >= volumeBytesStep,
  "is below 1MiB: write a number and a unit, as in 100GiB",
);
const percentSchema = z
  .string()
  .transform((text) => text.replace(/%$/, ""))
  .pipe(wholeNumberSchema(0, 100));
const secondsSchema = longDurationSchema.transform((ms) => Math.ceil(ms / 1000));
const creditSchema = z
  .string()
  .transform(Number)
  .pipe(z.number("is not a number, as in 0.9"))
  .pipe(credit);

export function addProject(endisk: Command): void {
  const project = withExamples(
    endisk.command("project"),
    ["endisk project create lab --provisioned 20TiB --volumes 100", ""],
    ["endisk volume create films --project lab", ""],
  );
  const verb = (usage: string, description: string) =>
    withClusterOptions(project.command(usage).description(description));
  withSettings(verb("create <NAME>", "Create a project")).action(
    (given: string, options: SettingOptions) =>
      askAndPrint(options, "POST /v1/projects", { ...named(given), ...settings(options) }, oneText),
  );
  withSettings(verb("set <NAME>", "Change a project's quotas, limits and bricks")).action(
    (given: string, options: SettingOptions) => {
      const changes = settings(options);
      if (Object.values(changes).every((value) => value === undefined)) {
        throw new UsageError("give a setting to change, such as --volumes 100");
      }
      const fields = { ...named(given), ...changes };
      return askAndPrint(options, "POST /v1/projects/{name}/set", fields, oneText);
    },
  );
  verb("list", "List the projects, with their quotas").action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/projects", {}, ({ items }) => projectsText(items)),
  );
  verb("show <NAME>", "Show one project").action((given: string, options: AdminOptions) =>
    askAndPrint(options, "GET /v1/projects/{name}", named(given), oneText),
  );
  verb("delete <NAME>", "Delete an empty project").action(
    (given: string, options: AdminOptions) => {
      const text = () => `project ${given} is deleted`;
      return askAndPrint(options, "POST /v1/projects/{name}/delete", named(given), text);
    },
  );
}

function withSettings(command: Command): Command {
  const added = (brick: string, others: string[] = []) => [...others, brick];
  return withLimitOptions(command)
    .option("--quota <SIZE>", "quota for the space that it uses, all copies counted, or none")
    .option("--provisioned <SIZE>", "quota for the sum of its volumes' sizes, or none")
    .option("--volumes <N>", "quota for the number of its volumes, or none")
    .option("--snapshots <N>", "quota for its snapshots and what its schedules keep, or none")
    .option("--copies <N>", "let it give volumes this many copies, even if no other has; or none")
    .option("--share <PERCENT>", "its part of what others leave of each limit; 25 by default")
    .option("--lock <DURATION>", "let it lock snapshots for this long, or none (the default)")
    .option("--brick <N>", "a brick that it contributes; name each of them, or none", added)
    .option("--credit <SHARE>", "share of its bricks' capacity that it earns as quota, or none")
    .option("--bandwidth-per-tib <SIZE>", "bandwidth that each TiB of its bricks earns, or none");
}

function settings(options: SettingOptions) {
  const { iops, bytesPerSecond } = limitsIn(options);
  const number = (given: string) => parseOption("--brick", given, brickNumberSchema);
  return {
    usedBytesMax: setting("--quota", options.quota, quotaSchema),
    iopsMax: iops === 0 ? null : iops,
    bytesPerSecondMax: bytesPerSecond === 0 ? null : bytesPerSecond,
    bricks: isWord(options.brick?.join(), "none") ? null : options.brick?.map(number),
    credit: setting("--credit", options.credit, creditSchema),
    bytesPerSecondPerTiB: setting("--bandwidth-per-tib", options.bandwidthPerTib, rateSchema),
    provisionedBytesMax: setting("--provisioned", options.provisioned, quotaSchema),
    volumesMax: setting("--volumes", options.volumes, countSchema),
    snapshotsMax: setting("--snapshots", options.snapshots, countSchema),
    copiesMax: setting("--copies", options.copies, copiesSchema),
    sharePercent: parseOptional("--share", options.share, percentSchema) ?? undefined,
    lockSecondsMax: setting("--lock", options.lock, secondsSchema),
  };
}

/** An option that is not given leaves its setting as it is, and "none" removes it. */
function setting<Value>(what: string, given: string | undefined, schema: z.ZodType<Value>) {
  return isWord(given, "none") ? null : (parseOptional(what, given, schema) ?? undefined);
}

function named(given: string): { name: string } {
  return { name: parseOption("NAME", given, projectName) };
}

const columns: Record<string, (project: Project) => string> = {
  project: ({ name }) => name,
  used: (its) => ofQuota(its.usedBytes, its.quotaBytes, sizeText),
  provisioned: (its) => ofQuota(its.provisionedBytes, its.provisionedBytesMax, sizeText),
  volumes: (its) => ofQuota(its.volumes, its.volumesMax),
  snapshots: (its) => ofQuota(its.snapshots, its.snapshotsMax),
  limits: (its) =>
    limitsText({ iops: its.iopsMax, bytesPerSecond: its.bandwidthBytesPerSecond }) || "-",
  contributed: ({ bricks, contributedBytes }) =>
    bricks?.length ? `${sizeText(contributedBytes)} (${bricksText(bricks)})` : "-",
};

function ofQuota(used: number, most: number | undefined, text: (n: number) => string = String) {
  if (most === undefined) return text(used);
  return `${text(used)} of ${text(most)}${used > most ? " (over)" : ""}`;
}

function projectsText(projects: readonly Project[]): string {
  if (projects.length === 0) return "no projects; `endisk project create` makes one";
  const rows = projects.map((project) => Object.values(columns).map((cell) => cell(project)));
  return resourceTable(Object.keys(columns), rows, projects);
}

function oneText(project: Project): string {
  const { copiesMax, lockSecondsMax, sharePercent } = project;
  const rights = [
    copiesMax && `It may give a volume ${copiesMax} copies.`,
    lockSecondsMax && `It may lock snapshots for ${exactDurationText(1000 * lockSecondsMax)}.`,
    sharePercent !== undefined && `Its share of the cluster's limits is ${sharePercent} %.`,
  ];
  return `${projectsText([project])}\n\n${rights.filter(Boolean).join("\n")}`.trimEnd();
}

/** `project` is false after `--no-project`. */
export type ProjectOptions = AdminOptions & { project?: string | false };

export function givenProject({ project }: ProjectOptions): string | undefined {
  return (
    parseOptional("--project", project === false ? undefined : project, projectName) ?? undefined
  );
}

export function roleText({ role, project }: Pick<Session, "role" | "project">): string {
  return project === undefined ? role : `${role} in ${project}`;
}

/** Adds the command that moves a volume or a host between projects. */
export function addMove(group: Command, noun: "volume" | "host", schema: z.ZodType<string>): void {
  const move = group.command("move <NAME>").description(`Give a ${noun} to a project`);
  if (noun === "host") move.option("--keep-secret", "even if its old project knows its secret");
  withClusterOptions(move)
    .option("--project <PROJECT>", "its new project")
    .option("--no-project", "take it out of its project")
    .action((given: string, options: ProjectOptions & { keepSecret?: true }) => {
      if (options.project === undefined) throw new UsageError("give --project or --no-project");
      const [name, project] = [parseOption("NAME", given, schema), givenProject(options)];
      const text = `${noun} ${name} belongs to ${project ? `project ${project}` : "no project"}`;
      const fields = { name, project, ...(options.keepSecret && { keepSecret: true }) };
      return askAndPrint(options, `POST /v1/${noun}s/{name}/move`, fields, () => text);
    });
}
