import { type ClusterState, isHeld, volumeByUuid } from "../../cluster/cluster-state.ts";
import { bytesPerSecondMin, iopsMin } from "../../cluster/records/io-limits.ts";
import { limitsOf, type Owned } from "../../cluster/records/projects.ts";
import type { Clock } from "../../platform/platform.ts";
import type { BrickNumber } from "../../sizes.ts";
import { ThrottleGroup } from "./throttle.ts";

/**
 * Several bricks may serve a project's volumes. Each takes a share of the project's limits by how
 * many of them it serves, which needs no messages. A share that a brick does not use is lost.
 */
export class ProjectThrottles {
  readonly #clock: Clock;
  readonly #self: BrickNumber;
  #groups = new Map<string, ThrottleGroup>();

  constructor(clock: Clock, self: BrickNumber) {
    this.#clock = clock;
    this.#self = self;
  }

  /** Undefined unless the volume's project has limits. */
  groupOf({ project }: Owned): ThrottleGroup | undefined {
    return project === undefined ? undefined : this.#groups.get(project);
  }

  /** Call it before the gateways see the state. They start the commands that have become due. */
  onState(state: ClusterState): void {
    const before = this.#groups;
    this.#groups = new Map();
    let served: ReturnType<typeof servedByProject> | undefined;
    for (const project of Object.values(state.projects)) {
      const limits = limitsOf(project);
      if (limits === undefined) continue;
      const all = (served ??= servedByProject(state)).get(project.name) ?? [];
      const share = all.filter(([, { brick }]) => brick === this.#self).length / (all.length || 1);
      const { iops, bytesPerSecond: bytes } = limits;
      const group = before.get(project.name) ?? new ThrottleGroup(this.#clock);
      group.allowance.set({
        iops: iops && Math.max(iopsMin, share * iops),
        bytesPerSecond: bytes && Math.max(bytesPerSecondMin, share * bytes),
      });
      this.#groups.set(project.name, group);
    }
  }
}

function servedByProject(state: ClusterState) {
  const held = Object.entries(state.attachments).filter(([, at]) => isHeld(state, at));
  return Map.groupBy(held, ([uuid]) => volumeByUuid(state, uuid)?.project);
}
