import { z } from "zod";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import {
  backgroundPercentDefault,
  rebalanceModes,
} from "../../../brick/cluster/records/settings.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { jobsOf, startedJobs } from "../../health/jobs.ts";
import { absenceTimingOf } from "../../membership/absence.ts";
import { medianDateMs } from "../../membership/cluster-clock.ts";
import { bricksText } from "../../state/counted-text.ts";
import { backgroundPercent, lostAfterSeconds } from "../../state/settings-commands.ts";
import { clientId } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { clusterStatus, healthInput } from "../admin/cluster-status.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { eventsAt, jobsAt } from "../admin/project-view.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { eventViews } from "../admin/views.ts";
import { event, job, live, overview, status } from "../resources/cluster-resources.ts";
import { about, listOf, time, timeOf } from "../resources/fields.ts";

const rebalancing = z.object({ mode: z.enum(rebalanceModes) });

const settings = z.object({
  backgroundPercent: about(
    backgroundPercent,
    "the share of a brick's time for background work while hosts are busy",
  ),
  lostAfterSeconds: about(
    lostAfterSeconds,
    "the wait before a stopped brick is rebuilt, and before a rebuilt one counts as lost",
  ),
  silentAfterSeconds: about(
    z.int(),
    "the wait before a silent brick is rebuilt: 30 minutes, or `lostAfterSeconds` once that is set",
  ),
  balanceVolumes: overview.shape.balanceVolumes,
});
export type Settings = z.infer<typeof settings>;
const someSettings = settings.partial().extend({
  lostAfterSeconds: about(lostAfterSeconds.nullish(), "replaces both waits; null: the defaults"),
});

const trace = z.object({
  name: z.string(),
  facts: about(z.string(), "for people to read; names and facts may change with any release"),
  count: about(z.int(), "how often it came between the two times"),
  firstAt: z.string(),
  lastAt: z.string(),
});

async function showSettings(admin: Admin): Promise<Settings> {
  const state = await admin.fresh();
  const { backgroundPercent = backgroundPercentDefault, balanceVolumes = true } =
    state.settings ?? {};
  const { permanentAfterMs, silentAfterMs } = absenceTimingOf(state, admin.node.control.timing);
  return {
    backgroundPercent,
    lostAfterSeconds: Math.ceil(permanentAfterMs / 1000),
    silentAfterSeconds: Math.ceil(silentAfterMs / 1000),
    balanceVolumes,
  };
}

/** Takes the reply of `showSettings` back too, in which `silentAfterSeconds` is only derived. */
async function changeSettings(
  admin: Admin,
  input: z.infer<typeof someSettings>,
): Promise<Settings> {
  const { silentAfterSeconds, ...changes } = input;
  if (silentAfterSeconds !== undefined && silentAfterSeconds !== changes.lostAfterSeconds) {
    const present = await showSettings(admin);
    if (silentAfterSeconds !== present.silentAfterSeconds) {
      const why = "silentAfterSeconds follows lostAfterSeconds: set that";
      throw new Refusal("invalid", `cannot change the settings: ${why}`);
    }
    // Setting the default would lengthen the wait for a silent brick to a day.
    if (changes.lostAfterSeconds === present.lostAfterSeconds) delete changes.lostAfterSeconds;
  }
  if (changes.lostAfterSeconds === null && !hasFeature(await admin.fresh(), "earlyRebuild")) {
    const why = "the default waits need feature level 2: run `endisk upgrade --finish` first";
    throw new Refusal("conflict", `cannot change the settings: ${why}`);
  }
  await admin.submit({ type: "setSettings", ...changes });
  return showSettings(admin);
}

export const clusterRoutes = {
  "GET /v1/status": route({
    summary: "Show everything about the cluster, as it is now; this needs a quorum",
    role: "viewer",
    commands: ["status"],
    input: z.object({}),
    reply: status,
    act: async (admin) => {
      await admin.fresh();
      return clusterStatus(await admin.reports());
    },
  }),
  "GET /v1/date": route({
    summary: "Show the cluster's date, which is the median of the bricks' dates",
    role: "viewer",
    forProjects: true,
    commands: ["volume clone", "volume rollback", "volume export"],
    input: z.object({}),
    reply: z.object({ date: time }),
    act: async (admin) => {
      const { wallTimeMs } = await admin.fresh();
      const dates = [...(await admin.stats()).values()].map(({ wallMs }) => wallMs);
      return {
        date: timeOf(medianDateMs(dates.length > 0 ? dates : [admin.wallMs()], wallTimeMs)),
      };
    },
  }),
  "GET /v1/scrape-targets": route({
    summary: "List the bricks for Prometheus' HTTP service discovery, even without a quorum",
    role: "viewer",
    input: z.object({}),
    reply: z.array(
      z.object({ targets: z.array(z.string()), labels: z.record(z.string(), z.string()) }),
    ),
    act: async ({ node }) => {
      const { bricks } = node.control.loggedState();
      return Object.values(bricks)
        .filter(({ status }) => status !== "removed")
        .map(({ apiAddress, number }) => ({
          targets: [apiAddress],
          labels: { __meta_endisk_brick: String(number) },
        }));
    },
  }),
  "GET /v1/traces": route({
    summary: "List the recent decisions of the brick that is asked, even without a quorum",
    role: "admin",
    input: z.object({}),
    reply: z.object({ brick: z.int(), now: z.string(), traces: z.array(trace) }),
    act: async ({ node }) => {
      const timeOf = (wallMs: number) => new Date(wallMs).toISOString();
      const traces = node.traces.list().map(({ name, facts, count, firstMs, lastMs }) => {
        return { name, facts, count, firstAt: timeOf(firstMs), lastAt: timeOf(lastMs) };
      });
      return { brick: node.number, now: timeOf(node.platform.clock.wallMs()), traces };
    },
  }),
  "GET /v1/overview": route({
    summary: "Show health, space, traffic and jobs; up to a second old, and even without a quorum",
    role: "viewer",
    forProjects: true,
    input: z.object({}),
    reply: overview,
    act: async ({ deps, project }) => (await deps.watch.live(project)).overview,
  }),
  "GET /v1/live": route({
    summary: "Stream the cluster as it is, then every 2 s a JSON merge patch (RFC 7396) of it",
    role: "viewer",
    forProjects: true,
    input: z.object({}),
    reply: live,
    isStream: true,
    act: ({ deps, project }) => deps.watch.live(project),
  }),
  "GET /v1/events": route({
    summary: "List what has happened in the cluster, oldest first; `after` is a sequence number",
    role: "viewer",
    forProjects: true,
    commands: ["events"],
    input: z.object({
      ...pageInput,
      after: about(
        z
          .string()
          .regex(/^\d{1,15}$/, "must be an event's sequence number")
          .optional(),
        "`next` of the page before, or the sequence number of the last event seen",
      ),
      internal: about(z.boolean().default(false), "show internal events, too"),
    }),
    reply: listOf(event),
    act: async (admin, input) => {
      await admin.fresh();
      const events = eventViews(eventsAt(admin));
      const shown = events.filter(({ internal }) => input.internal || !internal);
      return pageOf(shown, ({ sequence }) => sequence, input);
    },
  }),
  "GET /v1/jobs": route({
    summary: "List the running jobs, and those with an id that ended in the last hour",
    role: "viewer",
    forProjects: true,
    commands: ["job list"],
    input: z.object({}),
    reply: listOf(job),
    act: async (admin) => {
      await admin.fresh();
      const input = healthInput({ node: admin.node, stats: await admin.stats() });
      const ended = startedJobs(input.stats).filter(({ state }) => state !== "running");
      return { items: jobsAt(admin, [...jobsOf(input), ...ended]) };
    },
  }),
  "GET /v1/jobs/{id}": route({
    summary: "Show a job that a caller started, with its result once it has ended",
    role: "viewer",
    commands: ["job show"],
    input: z.object({ id: clientId }),
    reply: job,
    act: async (admin, { id }) => {
      const { bricks } = await admin.fresh();
      const stats = await admin.stats();
      const found = startedJobs(stats).find((job) => job.id === id);
      if (found !== undefined) return found;
      const silent = Object.values(bricks)
        .filter((brick) => isReachable(brick) && !stats.has(brick.number))
        .map(({ number }) => number);
      if (silent.length > 0) {
        throw new Refusal("unavailable", `${bricksText(silent)} did not answer; try again`);
      }
      const why = "its result has expired, or the brick that ran it has stopped; start it again";
      throw new Refusal("not_found", `there is no job ${id}: ${why}`);
    },
  }),
  "GET /v1/settings": route({
    summary: "Show the cluster's settings",
    role: "viewer",
    commands: ["cluster show"],
    input: z.object({}),
    reply: settings,
    act: showSettings,
  }),
  "POST /v1/settings": route({
    summary: "Change the cluster's settings; absent fields stay as they are",
    role: "admin",
    commands: ["cluster set"],
    input: someSettings,
    reply: settings,
    act: changeSettings,
  }),
  "POST /v1/rebalance": route({
    summary: "Choose when rebalancing moves data to new bricks",
    role: "admin",
    commands: ["rebalance"],
    input: rebalancing,
    reply: rebalancing,
    act: async (admin, { mode }) => {
      await admin.submit({ type: "setRebalance", mode });
      return { mode };
    },
  }),
};
