import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { domainsOf, isLasting } from "../../../brick/cluster/placement/failure-domain.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import {
  type Code,
  codeNames,
  codeObstacle,
  codeOf,
  costOf,
  widthOf,
} from "../../../brick/cluster/volume-codes.ts";
import { availability } from "../../../brick/codes/availability.ts";
import { quotaPoolOf } from "../../../brick/volume/attach/space.ts";
import { writableBytesBy } from "../../node/brick-stats.ts";
import { failuresMaxOf } from "../../planning/voters.ts";
import { counted } from "../../state/counted-text.ts";
import { noUsage, usageByProject } from "../../state/projects/project-quotas.ts";
import { copiesMax } from "../../state/values.ts";
import type { AllStats } from "../admin/views.ts";
import type { Protection } from "../resources/cluster-resources.ts";

/**
 * What each number of copies and each code costs, survives and can hold on this cluster. On unequal
 * bricks 4+2 may hold less than two copies do, and nobody should find that out afterwards.
 *
 * @param uptime The share of the time, 0 to 1, that each brick is up, independently of the others.
 * @param project The project whose quotas bound `availableBytes`.
 */
export function protections(
  state: ClusterState,
  stats: AllStats,
  uptime: number,
  project?: string,
): Protection[] {
  const provisionedBytes = provisionedBytesLeft(state, project);
  const { of, levels } = domainsOf(state);
  const all = Object.values(state.bricks);
  const bricks = all.filter(isLasting).map(({ number }) => number);
  const freeByDomain = [...Map.groupBy(bricks, of).values()]
    .map((some) => some.map((number) => stats.get(number)?.freeBytes ?? 0))
    .sort((a, b) => b.length - a.length);
  const plain = Array.from({ length: copiesMax }, (_, at) => ({ copies: at + 1, code: undefined }));
  const coded = codeNames.map((code) => ({ ...codeOf(code), code }));
  return [...plain, ...coded].map((form: Code & Pick<Protection, "code">) => {
    const { copies, code, dataFragments = 1 } = form;
    const bricksMin = widthOf(form);
    const tooFew = `${copies} copies need ${copies} bricks, not ${bricks.length}`;
    const obstacle = codeObstacle(state, form) ?? (bricks.length < copies ? tooFew : undefined);
    const survivesDomains = code
      ? domainsSurvived(freeByDomain, copies - 1)
      : Math.min(copies, freeByDomain.length) - 1;
    const fitsBytes = code
      ? dataFragments * fragmentBytesMax(freeByDomain, form)
      : writableBytesBy(state, stats, copies);
    const failuresMax = failuresMaxOf(all);
    const quotaBytes =
      quotaPoolOf(state, { ...form, project } as VolumeRecord)?.freeBytes ?? fitsBytes;
    return {
      ...{ copies, code, bricksMin, obstacle, cost: costOf(form) },
      survivesBricks: copies - 1,
      survivesDomains: obstacle || of === levels[2] ? 0 : survivesDomains,
      fitsBytes: obstacle ? 0 : fitsBytes,
      availableBytes: obstacle ? 0 : Math.min(fitsBytes, quotaBytes, provisionedBytes),
      availability: Math.min(1, availability(dataFragments, bricksMin, uptime)),
      ...(!obstacle &&
        failuresMax < copies - 1 && {
          warning: `the data survive the loss of ${counted(copies - 1, "brick")}, but the cluster stops without ${counted(failuresMax + 1, "voter")}`,
        }),
    };
  });
}

/** The largest new volume that the project's quotas of size and of volumes admit. */
function provisionedBytesLeft(state: ClusterState, project: string | undefined): number {
  const none = Number.POSITIVE_INFINITY;
  if (project === undefined) return none;
  const { provisionedBytesMax = none, volumesMax = none } = own(state.projects, project) ?? {};
  const { provisionedBytes, volumes } = usageByProject(state).get(project) ?? noUsage;
  return volumes >= volumesMax ? 0 : Math.max(0, provisionedBytesMax - provisionedBytes);
}

/** How many failure domains may be lost if each has up to m fragments. The largest come first. */
function domainsSurvived(domains: readonly (readonly number[])[], parityCount: number): number {
  let lost = 0;
  return domains.filter(({ length }) => {
    lost += Math.min(length, parityCount);
    return lost <= parityCount;
  }).length;
}

/** The largest x such that k+m times x bytes fit, with at most x on a brick and m x in a domain. */
function fragmentBytesMax(freeByDomain: readonly (readonly number[])[], code: Code): number {
  const sumOf = (all: readonly number[]) => all.reduce((sum, bytes) => sum + bytes, 0);
  const takenBy = (x: number) => (free: readonly number[]) =>
    Math.min((code.copies - 1) * x, sumOf(free.map((bytes) => Math.min(bytes, x))));
  const fits = (x: number) => sumOf(freeByDomain.map(takenBy(x))) >= widthOf(code) * x;
  let best = 0;
  for (let step = 2 ** 49; step >= 1; step /= 2) if (fits(best + step)) best += step;
  return best;
}
