import { z } from "zod";
import { periods } from "../../history/steps.ts";
import { traffic } from "./cluster-resources.ts";
import { about, brickNumber, count, rate, time } from "./fields.ts";
import { projectField } from "./project-resources.ts";

export const period = about(
  z.enum(periods).default("hour"),
  "by the minute, by ten minutes or by two hours",
);

const missingBricks = about(
  z.array(brickNumber),
  "bricks that gave no answer; the traffic that they served is left out",
);

/** Traffic history for charts: one series per metric, oldest first. */
export const history = z
  .object({
    since: time,
    until: about(time, "the last step may still be in progress"),
    everySeconds: count,
    readBytesPerSecond: z.array(rate),
    writeBytesPerSecond: z.array(rate),
    commandsPerSecond: z.array(rate),
    responseMs: about(z.array(rate), "0 where there were no commands"),
    missingBricks,
  })
  .meta({ id: "History" });
export type History = z.infer<typeof history>;

/** Who was busy. The rates are averages from `since` to `until`, and idle ones are left out. */
export const top = z
  .object({
    since: time,
    until: time,
    total: traffic,
    unlisted: about(traffic.optional(), "the part of the total that was too small to be named"),
    volumes: z.array(
      z.object({
        name: z.string(),
        uuid: z.string(),
        project: projectField,
        deleted: about(z.literal(true).optional(), "it is gone, and this was its name"),
        traffic,
      }),
    ),
    hosts: z.array(
      z.object({
        name: about(z.string().optional(), "absent for what END does itself, as for a mirror"),
        alias: about(z.string().optional(), "what it calls itself, if it is logged in"),
        volumes: about(z.array(z.string()), "the busiest first"),
        traffic,
      }),
    ),
    bricks: about(
      z.array(z.object({ number: brickNumber, traffic })),
      "by the brick that served the volume; empty for a project",
    ),
    missingBricks,
  })
  .meta({ id: "Top" });
export type Top = z.infer<typeof top>;
