import { healthInput, spaceByClass } from "../../../../control/api/admin/cluster-status.ts";
import { problemSeverity } from "../../../../control/health/problem-codes.ts";
import { problemsOf } from "../../../../control/health/problems.ts";
import { type Forecast, spaceForecast } from "../../../../control/health/space-forecast.ts";
import { classPlacementOf } from "../../../../control/health/volumes/class-placement.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { askAllStats, isMappedKnown, mappedBytes } from "../../../../control/node/brick-stats.ts";

/** Anybody may scrape, so the other bricks are asked at most this often. */
const cacheMs = 5000;

/** What `endisk status` knows, as far as this brick exports it. */
export interface StatusFigures {
  readonly problems: readonly { readonly code: string; readonly severity: string }[];
  /** `usedBytes` is absent while a part of the volume is not counted. */
  readonly volumes: readonly {
    name: string;
    sizeBytes: number;
    usedBytes?: number;
    otherClassBytes?: number;
  }[];
  readonly classes?: ReturnType<typeof spaceByClass>;
  readonly forecast?: Forecast | undefined;
}

/** Only the Raft leader exports these, so that sums are right. Others report only `no_leader`. */
export function statusFigures(node: BrickNode): () => Promise<StatusFigures> {
  const { control, platform } = node;
  let last: { askedMs: number; figures: Promise<StatusFigures> } | null = null;
  return async () => {
    const askedMs = platform.clock.nowMs();
    if (!control.leaseValid(askedMs)) {
      return {
        problems: [{ code: "no_leader", severity: problemSeverity.no_leader }],
        volumes: [],
      };
    }
    if (control.leader() !== node.number) return { problems: [], volumes: [] };
    if (last === null || askedMs - last.askedMs >= cacheMs)
      last = { askedMs, figures: gather(node) };
    return last.figures;
  };
}

async function gather(node: BrickNode): Promise<StatusFigures> {
  const stats = await askAllStats(node.calls, () => node.control.state());
  const facts = healthInput({ node, stats });
  const mapped = mappedBytes(stats);
  const volumes = Object.values(facts.state.volumes).map((volume) => {
    const { name, sizeBytes, branch } = volume;
    const placement = classPlacementOf(facts, volume);
    const stray = placement?.counted && { otherClassBytes: placement.otherBytes };
    const isKnown = isMappedKnown(facts.state, stats, branch);
    return { name, sizeBytes, ...stray, ...(isKnown && { usedBytes: mapped.get(branch) ?? 0 }) };
  });
  return {
    problems: problemsOf(facts),
    volumes,
    classes: spaceByClass(facts),
    forecast: spaceForecast(facts),
  };
}
