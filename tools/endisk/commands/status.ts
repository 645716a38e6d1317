import type { Command } from "commander";
import { progressText } from "../../../brick/metrics/progress.ts";
import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import { strayText } from "../../../control/api/resources/class-text.ts";
import type {
  Brick,
  DeletedVolume,
  Job,
  Status,
  Volume,
} from "../../../control/api/resources/cluster-resources.ts";
import { isHealthy } from "../../../control/health/problem-codes.ts";
import { counted } from "../../../control/state/counted-text.ts";
import { exitCode } from "../../exit-codes.ts";
import { healthText, timeText } from "../command-line/health-text.ts";
import { markedTable, resourceTable } from "../command-line/resource-table.ts";
import { workersText } from "../command-line/workers-text.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { watchRoute } from "./watch.ts";

type StatusOptions = AdminOptions & { check?: boolean; watch?: boolean; all?: boolean };

/** Limit on listed volumes, so that the problems printed above them stay on the screen. */
const volumesShownMax = 20;
const straysShownMax = 3;

export function addStatus(endisk: Command): void {
  withClusterOptions(endisk.command("status"))
    .option("--all", "show also what END does internally, and every volume")
    .option("--watch", "keep running, and renew it every 2 seconds")
    .option("--check", `exit with code ${exitCode.unhealthy} if there is a problem`)
    .action(async (options: StatusOptions) => {
      const { check = false, watch = false, all = false } = options;
      if (watch) {
        const text = (status: Status) =>
          `${timeText(Date.now())}\n\n${statusText(status, Date.now(), all)}`;
        return watchRoute(options, "GET /v1/status", {}, text);
      }
      const status = await ask(options, "GET /v1/status");
      print(options, status, () => statusText(status, Date.now(), all));
      if (check && !isHealthy(status.health.problems)) process.exitCode = exitCode.unhealthy;
    });
}

/** Formats the output of `endisk status`. `all` adds internal details. */
export function statusText(status: Status, wallMs: number, all: boolean): string {
  const { space } = status;
  const used = `${sizeText(space.usedBytes)} used of ${sizeText(space.capacityBytes)}`;
  return [
    healthText(status.health.problems, wallMs),
    ...jobLines(status),
    "",
    `space   ${used}, ${sizeText(space.freeBytes)} free, ${sizeText(space.reserveBytes)} in reserve`,
    ...(space.classes ?? []).map(classLine),
    ...unreachableLine(space),
    ...reclaimableLine(space),
    ...forecastLine(space),
    `written ${sizeText(space.writtenBytes)} by volumes, before copies and deduplication`,
    ...deletedLine(status.deletedVolumes),
    ...strayLines(status.volumes, all),
    ...(all ? internalLines(status) : []),
    "",
    // The problems are spelled out above.
    bricksText(status.bricks, all, markedTable),
    ...(all ? ["", workersText(status.workers)] : []),
    "",
    all ? volumesText(status.volumes, markedTable) : largestVolumesText(status.volumes),
  ].join("\n");
}

function forecastLine({ forecast }: Status["space"]): string[] {
  if (forecast === undefined) return [];
  const { fullInDays, growthBytesPerDay } = forecast;
  return [
    `        full in about ${counted(fullInDays, "day")}, as it grows by ${sizeText(growthBytesPerDay)} a day`,
  ];
}

function classLine(space: NonNullable<Status["space"]["classes"]>[number]): string {
  const { deviceClass = "unknown class", usedBytes, capacityBytes, freeBytes } = space;
  return `        ${deviceClass}: ${sizeText(usedBytes)} used of ${sizeText(capacityBytes)}, ${sizeText(freeBytes)} free`;
}

/** One line for each volume with data outside its device class. */
function strayLines(volumes: readonly Volume[], all: boolean): string[] {
  const lines = volumes.flatMap((volume) => strayText(volume) ?? []).map((it) => `class   ${it}`);
  const moreCount = all ? 0 : lines.length - straysShownMax;
  if (moreCount <= 0) return lines;
  const more = `        and ${counted(moreCount, "more volume")}, see \`endisk status --all\``;
  return [...lines.slice(0, straysShownMax), more];
}

/** The volumes with the most data, in the given order. */
function largestVolumesText(volumes: readonly Volume[]): string {
  const moreCount = volumes.length - volumesShownMax;
  if (moreCount <= 0) return volumesText(volumes, markedTable);
  const bySize = volumes.toSorted((a, b) => b.usedBytes - a.usedBytes);
  const largest = new Set(bySize.slice(0, volumesShownMax));
  const shown = volumesText(
    volumes.filter((volume) => largest.has(volume)),
    markedTable,
  );
  return `${shown}\nand ${counted(moreCount, "more volume")}, see \`endisk volume list\``;
}

/** The line for unused space on unreachable bricks, which is neither free space nor reserve. */
function unreachableLine(space: Status["space"]): string[] {
  const bytes = space.capacityBytes - space.usedBytes - space.freeBytes - space.reserveBytes;
  return bytes > 0 ? [`        ${sizeText(bytes)} unused on bricks that do not answer`] : [];
}

/** The line for reclaimable space. Omitted below 1 % of capacity, as logs always have some. */
export function reclaimableLine({
  reclaimableBytes,
  hiddenBytes,
  capacityBytes,
  freeBytes,
}: Pick<
  Status["space"],
  "reclaimableBytes" | "hiddenBytes" | "capacityBytes" | "freeBytes"
>): string[] {
  if (reclaimableBytes < capacityBytes / 100) return [];
  const hidden =
    hiddenBytes === 0 ? "" : `, ${sizeText(hiddenBytes)} of it in partly overwritten chunks`;
  const part = reclaimableBytes > freeBytes ? "free or reserve" : "free";
  return [`        ${sizeText(reclaimableBytes)} reclaimable, counted as ${part}${hidden}`];
}

/** The lines for running jobs, except those already covered by a reported problem. */
function jobLines({ jobs, health: { problems } }: Status): string[] {
  const subjects = new Set(problems.map(({ subject }) => subject));
  const others = jobs.filter(({ brick }) => !subjects.has(`brick ${brick}`));
  if (others.length === 0) return [];
  return ["", ...others.flatMap(jobText)];
}

function jobText(job: Job): string[] {
  const line = `job     ${job.what}: ${jobProgressText(job)}`;
  return job.waitsFor === undefined ? [line] : [line, `        it waits: ${job.waitsFor}`];
}

/** A job's progress, or its start time for jobs that count no bytes, such as prune and verify. */
export function jobProgressText(job: Job): string {
  return job.startedAt === undefined ? progressText(job) : `since ${timeText(job.startedAt)}`;
}

function internalLines(status: Status): string[] {
  const { shards, gc, chunks } = status;
  const short = shards.degraded === 0 ? "" : `, ${shards.degraded} short of copies`;
  const away = shards.unavailable === 0 ? "" : `, ${shards.unavailable} UNAVAILABLE`;
  const overhead = `${sizeText(chunks.overheadBytes)} in headers`;
  return [
    `stored  ${sizeText(chunks.bytes)} in chunks, ${overhead}`,
    `cluster ${status.clusterId}, led by brick ${status.leader || "(none)"}`,
    `garbage epoch ${gc.epoch}${gc.marked < gc.epoch ? ", marking" : ""}`,
    `balance ${status.rebalance}`,
    `level   ${levelText(status)}`,
    `map     ${shards.healthy} of ${shards.total} shards fully replicated${short}${away}`,
    `chunks  ${chunks.count} stored`,
    `dedup   ${chunks.dedupHits} duplicate chunks, ${sizeText(chunks.dedupBytes)} saved`,
    `targets one for each volume, and ${status.commonTarget} with volumes as LUNs`,
  ];
}

/** Deleted volumes take space until they can no longer be restored. */
function deletedLine(deleted: readonly DeletedVolume[]): string[] {
  if (deleted.length === 0) return [];
  const bytes = deleted.reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const volumes = counted(deleted.length, "deleted volume");
  return [
    `deleted ${sizeText(bytes)} of the used space is in ${volumes}, see \`endisk volume list --deleted\``,
  ];
}

/** Shows the cluster's feature level, and the bricks whose older software holds it back. */
export function levelText({ level, bricks }: Pick<Status, "level" | "bricks">): string {
  const newest = Math.max(level, ...bricks.map((brick) => brick.level ?? 0));
  if (newest === level) return `${level}, the newest`;
  const behind = bricks
    .filter((brick) => (brick.level ?? newest) < newest)
    .map(({ number }) => number);
  const silent = bricks.filter((brick) => brick.level === undefined).map(({ number }) => number);
  const old = behind.length > 0 ? `older builds on brick ${behind.join(", ")}` : "";
  const away = silent.length > 0 ? `no answer from brick ${silent.join(", ")}` : "";
  const why = [old, away].filter((text) => text !== "").join("; ");
  if (why === "") return `${level}; \`endisk upgrade --finish\` raises it to ${newest}`;
  return `${level}, until every brick supports ${newest}: ${why}`;
}

/** Formats the table of bricks. `all` adds internal details. */
export function bricksText(bricks: readonly Brick[], all = false, tableOf = resourceTable): string {
  const raft = (brick: Brick) => (brick.leader ? "leader" : brick.voter ? "voter" : "learner");
  const build = ({ build: name, level }: Brick) =>
    name === undefined ? "-" : `${name}, level ${level}`;
  const rows = bricks.map((brick) => [
    brick.number,
    `${statusWord(brick)}${brick.bypassed ? ", bypassed" : ""}`,
    sizeText(brick.usedBytes),
    sizeText(brick.capacityBytes),
    memoryText(brick),
    brick.deviceClass ?? "-",
    brick.servedVolumes,
    ...(all ? [raft(brick), build(brick)] : []),
    brick.machine || "-",
    brick.domain || "-",
    brick.portalAddress ?? "-",
    brick.apiAddress,
  ]);
  const heads = ["brick", "status", "used", "capacity", "memory", "class", "serves"];
  if (all) heads.push("raft", "build");
  heads.push("machine", "domain", "portal", "api");
  return tableOf(heads, rows, bricks);
}

function memoryText({ memoryBytes, memoryBytesMax }: Brick): string {
  if (memoryBytes === undefined) return "-";
  const takes = sizeText(memoryBytes);
  return memoryBytesMax === undefined ? takes : `${takes} of ${sizeText(memoryBytesMax)}`;
}

function statusWord({ status, full, spare, witness, rebalancing, condition }: Brick): string {
  if (condition) return `${status}, ${condition.replace("_", " ")}`;
  if (witness) return `${status}, witness`;
  if (full && status !== "removed") return `${status}, full`;
  if (spare) return `${status}, spare`;
  return rebalancing ? `${status}, rebalancing` : status;
}

export function volumesText(volumes: readonly Volume[], tableOf = resourceTable): string {
  if (volumes.length === 0) return "no volumes";
  // Show the column of pinned copies only if there are any: the table is wide already.
  const hasPins = volumes.some(({ pin }) => pin !== undefined);
  const hasCodes = volumes.some((volume) => codeWord(volume) !== "-");
  const hasClasses = volumes.some(({ deviceClass }) => deviceClass !== undefined);
  const hasMirrors = volumes.some(({ mirror }) => mirror !== undefined);
  const hasProjects = volumes.some(({ project }) => project !== undefined);
  const hasClaims = volumes.some(({ claim }) => claim !== undefined);
  const rows = volumes.map((volume) => [
    volume.name,
    ...(hasClaims ? [volume.claim ?? "-"] : []),
    ...(hasProjects ? [volume.project ?? "-"] : []),
    exactSizeText(volume.sizeBytes),
    volume.usedKnown ? sizeText(volume.usedBytes) : "unknown",
    volume.usedKnown ? sizeText(volume.freeBytes) : "unknown",
    copiesWord(volume),
    ...(hasCodes ? [codeWord(volume)] : []),
    ...(hasClasses ? [volume.deviceClass ?? "-"] : []),
    ...(hasPins ? [pinWord(volume)] : []),
    ...(hasMirrors ? [volume.mirror ? `${volume.mirror.name}, ${volume.mirror.role}` : "-"] : []),
    volume.encrypted ? "yes" : "no",
    attachedWord(volume),
    accessWord(volume),
    volume.target,
  ]);
  const heads = ["volume", "size", "used", "free", "copies", ...(hasCodes ? ["cold data"] : [])];
  if (hasClasses) heads.push("class");
  if (hasPins) heads.push("pinned");
  if (hasProjects) heads.splice(1, 0, "project");
  if (hasClaims) heads.splice(1, 0, "claim");
  if (hasMirrors) heads.push("mirror");
  return tableOf([...heads, "encrypted", "attached", "access", "target"], rows, volumes);
}

function attachedWord({ connected }: Volume): string {
  const hostCount = new Set(connected.map(({ host }) => host)).size;
  return hostCount === 0 ? "no" : counted(hostCount, "host");
}

function codeWord({ code, compress }: Volume): string {
  return [code, compress && "compressed"].filter(Boolean).join(", ") || "-";
}

function pinWord({ pin }: Volume): string {
  if (pin === undefined) return "-";
  return `brick ${pin.brick}${pin.complete ? "" : ", incomplete"}`;
}

function copiesWord({ copies, copiesMade }: Volume): number | string {
  return copiesMade < copies ? `${copiesMade} of ${copies}` : copies;
}

/** Who may use the volume, in a word; `endisk volume show` has the details. */
function accessWord({ access, allowed }: Volume): string {
  return access === "named" ? `${allowed.length} named` : access;
}
