import { diskOf, type Finding, type HealthInput } from "../health-input.ts";

/** An SSD counts as worn when it has used this much of its rated endurance. */
const wornPercent = 90;

/** Reports the disks under bricks that SMART calls failing or worn. */
export function diskProblems({ stats }: HealthInput): Finding[] {
  return [...stats].flatMap(([number, { disks = [] }]) =>
    disks.flatMap(({ device, model, health, why, wearPercent = 0 }): Finding[] => {
      const subject = `brick ${number}`;
      const disk = `disk ${device}${model && ` (${model})`} of ${subject}`;
      const drain = `\`endisk brick drain ${number}\``;
      const common = {
        subject,
        sinceMs: 0,
        doing: "END still uses it, and checks all that it reads",
      };
      if (health === "failing") {
        const what = `${disk} is failing: ${why}`;
        const advice = `${drain} and replace the disk; \`smartctl -x ${device}\` shows more`;
        return [{ ...common, code: "disk_failing", what, advice, isCause: [diskOf(number)] }];
      }
      if (wearPercent < wornPercent) return [];
      const what = `${disk} has used ${wearPercent} % of its rated endurance`;
      const advice = `get a new disk, then ${drain} and replace it`;
      return [{ ...common, code: "disk_worn", what, advice }];
    }),
  );
}
