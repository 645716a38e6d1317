import { quotaPercents, reachedPercent } from "../../brick/cluster/records/projects.ts";
import { quotaEffects, quotaText } from "../state/projects/project-quotas.ts";
import { ofVolumes } from "./concerns.ts";
import { type Finding, type HealthInput, notedAt } from "./health-input.ts";

/** Reports the projects that have used up their quota of space, or nearly. */
export function projectProblems(facts: HealthInput): Finding[] {
  return Object.values(facts.state.projects).flatMap((project): Finding[] => {
    const [percent, subject] = [reachedPercent(project), `project ${project.name}`];
    if (percent === 0) return [];
    const isFull = percent === quotaPercents.full;
    const refused = isFull ? Object.values(facts.state.volumes) : [];
    return [
      {
        code: isFull ? "quota_reached" : "quota_near",
        concerns: {
          projects: [project.name],
          ...ofVolumes(refused.filter((volume) => volume.project === project.name)),
        },
        subject,
        what: quotaText(project),
        sinceMs: notedAt(facts, "quota_threshold", subject),
        doing: quotaEffects[percent]!,
        advice: `trim data, delete snapshots, shorten journals with --now, destroy deleted volumes, or have an admin run \`endisk project set ${project.name} --quota SIZE\``,
      },
    ];
  });
}
