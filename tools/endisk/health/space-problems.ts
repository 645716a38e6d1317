import type { BrickRecord } from "../../../brick/cluster/cluster-state.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { spaceThresholds } from "../../../control/state/brick-commands.ts";
import { counted } from "../../../control/state/counted-text.ts";
import { isMappedKnown, mappedBytes } from "../node/brick-stats.ts";
import { type Finding, type HealthFacts, notedAt } from "./facts.ts";

/** A volume is reported when this share of its size is written. */
export const volumePercentMax = 90;

/** Space of the whole cluster, of single bricks, and of volumes. */
export function spaceProblems(facts: HealthFacts): Finding[] {
  const mapped = mappedBytes(facts.stats);
  const inDeleted = deletedSpace(facts, mapped);
  return [
    ...clusterSpace(facts, inDeleted),
    ...Object.values(facts.state.bricks).flatMap((brick) => fullBrick(facts, brick, inDeleted)),
    ...volumeSpace(facts, mapped),
  ];
}

/** Space that deleted volumes still take, as texts; both are "" if there is none. */
interface DeletedSpace {
  readonly what: string;
  readonly advice: string;
}

function deletedSpace({ state }: HealthFacts, mapped: ReadonlyMap<number, number>): DeletedSpace {
  const sizes = Object.values(state.deleted).map(({ branch }) => mapped.get(branch) ?? 0);
  const bytes = sizes.reduce((sum, size) => sum + size, 0);
  if (bytes === 0) return { what: "", advice: "" };
  return {
    what: `; ${counted(sizes.length, "deleted volume")} can still be restored, with ${sizeText(bytes)}`,
    advice:
      "; `endisk volume list --deleted` shows deleted volumes, and `endisk volume delete UUID --now` frees their space",
  };
}

function clusterSpace({ stats }: HealthFacts, inDeleted: DeletedSpace): Finding[] {
  let used = 0;
  let free = 0;
  let reclaimable = 0;
  for (const one of stats.values()) {
    used += one.usedBytes;
    free += one.freeBytes;
    reclaimable += one.reclaimableBytes;
  }
  if (used + free === 0) return [];
  const percent = Math.floor((used / (used + free)) * 100);
  const [low] = spaceThresholds;
  if (percent < low) return [];
  const full = free === 0;
  return [
    {
      code: full ? "space_exhausted" : "space_low",
      subject: "cluster",
      what: full
        ? "the cluster is full: writes are refused"
        : `the cluster is ${percent} % full: ${sizeText(free)} free`,
      sinceMs: 0,
      doing: `${sizeText(Math.max(0, reclaimable))} of deleted data is being reclaimed${inDeleted.what}`,
      advice: `add a brick, or delete or trim data that you do not need${inDeleted.advice}`,
      isCause: ["space"],
    },
  ];
}

function fullBrick(
  facts: HealthFacts,
  { number, full, status }: BrickRecord,
  inDeleted: DeletedSpace,
): Finding[] {
  const stats = facts.stats.get(number);
  if (stats === undefined || status === "removed") return [];
  const { fileSystemFull, usedBytes, reclaimableBytes } = stats;
  if (!fileSystemFull && !full) return [];
  const subject = `brick ${number}`;
  const common = {
    code: "brick_full",
    subject,
    sinceMs: notedAt(facts, "brick_full", subject),
    isCause: ["full brick"],
  } as const;
  if (fileSystemFull) {
    return [
      {
        ...common,
        what: `the file system of brick ${number} is full`,
        doing: "new data and its map shards go to other bricks; it still serves what it stores",
        advice: "free some space in that file system; the brick then takes new data again",
      },
    ];
  }
  return [
    {
      ...common,
      what: `brick ${number} is full: ${sizeText(usedBytes)} used`,
      doing: `new data goes to other bricks; ${sizeText(reclaimableBytes)} of its space is being reclaimed${inDeleted.what}`,
      advice: `add a brick, or delete or trim data that you do not need${inDeleted.advice}`,
      because: ["space"],
    },
  ];
}

function volumeSpace(
  { state, stats }: HealthFacts,
  mapped: ReadonlyMap<number, number>,
): Finding[] {
  return Object.values(state.volumes).flatMap(({ name, branch, sizeBytes }) => {
    const percent = Math.floor(((mapped.get(branch) ?? 0) / sizeBytes) * 100);
    if (percent < volumePercentMax || !isMappedKnown(state, stats, branch)) return [];
    return [
      {
        code: "volume_nearly_full",
        subject: `volume ${name}`,
        what: `volume ${name} is ${percent} % written`,
        sinceMs: 0,
        doing: "nothing: it can be written up to its size",
        advice: `\`endisk volume resize ${name} --size SIZE\`, or trim the free space of its file system`,
      } as const,
    ];
  });
}
