import { z } from "zod";
import { brickOf, type ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import type { ProjectRecord } from "../../../brick/cluster/records/projects.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, plainCommand } from "../command-row.ts";
import { projectName } from "../values.ts";

/**
 * What projects take and give is measured (control/node/project-meter.ts), and kept in the state so
 * that every brick acts on the same figures, also after a restart.
 */

/** The time constant of the moving average. An owner has weeks to replace a brick that died. */
const contributionMs = 30 * 24 * 3_600_000;

export const shareCommands = {
  noteUsedSpace: plainCommand(noteUsedSpace, {
    used: z.array(z.object({ name: projectName, usedBytes: counter })).readonly(),
  }),
  averageContributions: plainCommand(averageContributions, {}),
};
type CommandOf<Type> = CommandIn<typeof shareCommands, Type>;

function noteUsedSpace(state: ClusterState, { used }: CommandOf<"noteUsedSpace">): Applied {
  const known = used.filter(({ name }) => own(state.projects, name) !== undefined);
  return withProjects(
    state,
    known.map(({ name, usedBytes }) => ({ ...state.projects[name]!, usedBytes })),
  );
}

/** Weighs the bricks' present state by the time since the last call, so calls may be repeated. */
function averageContributions(state: ClusterState): Applied {
  const averagedMs = state.clusterTimeMs;
  const givers = Object.values(state.projects).filter(({ contributions }) => contributions);
  const averaged = givers.map((project) => {
    const weight = Math.min(1, (averagedMs - project.averagedMs!) / contributionMs);
    const contributions = Object.entries(project.contributions!).map(([number, bytes]) => {
      const brick = brickOf(state, Number(number));
      const nowBytes = brick?.status === "up" ? brick.capacityBytes : 0;
      return [number, Math.round(bytes + weight * (nowBytes - bytes))];
    });
    return { ...project, averagedMs, contributions: Object.fromEntries(contributions) };
  });
  return withProjects(state, averaged);
}

function withProjects(state: ClusterState, changed: readonly ProjectRecord[]): Applied {
  if (changed.length === 0) return refuse(state, "no_change", "there is no such project");
  const byName = Object.fromEntries(changed.map((project) => [project.name, project]));
  return done({ ...state, projects: { ...state.projects, ...byName } });
}

/**
 * Stores a project whose settings have changed. A newly assigned brick counts in full at once, and
 * one that is taken away no longer counts.
 */
export function withContributions(state: ClusterState, changed: ProjectRecord): Applied {
  const { contributions: old = {}, averagedMs = state.clusterTimeMs, ...project } = changed;
  const contributions: Record<number, number> = {};
  for (const number of project.bricks ?? []) {
    const action = `cannot assign brick ${number} to project ${project.name}`;
    const brick = brickOf(state, number);
    const owner = Object.values(state.projects).find(({ bricks }) => bricks?.includes(number));
    if (owner === undefined && (brick?.status ?? "removed") === "removed") {
      return refuse(state, "unknown", `${action}: there is none; \`endisk brick list\` names them`);
    }
    if (owner !== undefined && owner.name !== project.name) {
      return refuse(state, "taken", `${action}: take it from project ${owner.name} first`);
    }
    contributions[number] = old[number] ?? brick!.capacityBytes;
  }
  return withProjects(state, [
    project.bricks ? { ...project, contributions, averagedMs } : project,
  ]);
}
