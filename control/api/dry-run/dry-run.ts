import { z } from "zod";
import { printable } from "../../../brick/printable.ts";
import { counted } from "../../state/counted-text.ts";
import { isInternal } from "../../state/event-kinds.ts";
import { eventsSince, eventText } from "../../state/events.ts";
import { lossesBetween } from "../../state/volumes/change-losses.ts";
import { Admin } from "../admin/admin.ts";
import { eventsAt } from "../admin/project-view.ts";
import { outwaiting } from "../admin/refusal.ts";
import type { Route } from "../admin/route.ts";
import { about, bytes } from "../resources/fields.ts";
import { freedBetween } from "../space/space-report.ts";
import { DryRunEnd, standIn } from "./stand-in.ts";
import { Trial } from "./trial.ts";

/**
 * A caller should learn what a change deletes or replaces before it is made. A second description
 * of each route would drift from the route. So a dry run carries out the route itself, with all its
 * checks, on a stand-in for the brick (stand-in.ts), and then compares the states before and after.
 *
 * The request has the field `dryRun` in its body. A brick without dry runs refuses a field that it
 * does not know, whereas it would ignore a header and make the change.
 */

export const dryRunField = about(z.boolean().optional(), "only say what the call would do");

export const dryRunReply = z
  .object({
    dryRun: z.literal(true),
    losses: about(z.array(z.string()), "what the call would delete or replace"),
    events: about(z.array(z.string()), "what it would add to the event log, beside the losses"),
    freedBytes: about(bytes.optional(), "if it deletes snapshots: the space that this frees"),
  })
  .meta({ id: "DryRun" });
export type DryRun = z.infer<typeof dryRunReply>;

/** The longest list of a reply. One more line counts the rest. */
const linesMax = 100;

/** Every change has a dry run, except for signing in. */
export function hasDryRun(name: string, { role }: Pick<Route, "role">): boolean {
  return name.startsWith("POST ") && role !== null;
}

/** Says what the route would do. Throws the `Refusal` that the route would throw. */
export async function dryRun(route: Route, admin: Admin, input: object): Promise<DryRun> {
  const given = input as Record<string, unknown>;
  if (route.foresee !== undefined) {
    return { dryRun: true, losses: await route.foresee(admin, given), events: [] };
  }
  return outwaiting(admin.node.platform.clock, async () => {
    await admin.fresh();
    return tryOut(route, admin, given);
  });
}

async function tryOut(route: Route, real: Admin, input: Record<string, unknown>): Promise<DryRun> {
  const trial = new Trial(real.node);
  const { next } = trial.events;
  const admin = new Admin(
    { ...real.deps, node: standIn(real.node, trial), deliver: async () => null },
    { ...real.requester, cookie: { set() {}, clear() {} } },
  );
  const act = async () => {
    try {
      await route.act(admin, input);
    } catch (error) {
      if (!(error instanceof DryRunEnd)) throw error;
    }
    return {};
  };
  const { warnings = [] } = (await admin.withWarnings(act)) as { warnings?: string[] };
  const { states, outsideLosses } = trial;
  const inState = states === null ? [] : lossesBetween(states.before, states.after, admin.project);
  const events = eventsSince(eventsAt(admin), next - 1)
    .filter((event) => !isInternal(event))
    .map(eventText)
    .filter((text) => !warnings.includes(text));
  const losses = [...outsideLosses, ...inState, ...warnings];
  const freed = states && (await freedBetween(real, states.before, states.after));
  return {
    dryRun: true,
    losses: [...bounded(losses), ...(freed ? [freed.text] : [])],
    events: bounded(events),
    ...(freed?.bytes !== undefined && { freedBytes: freed.bytes }),
  };
}

/** Labels and the names in a repository come from others, and the lines are shown in terminals. */
function bounded(lines: readonly string[]): string[] {
  const more = lines.length - linesMax;
  const rest = more > 0 ? [`and ${counted(more, "more change")}`] : [];
  return [...lines.slice(0, linesMax).map(printable), ...rest];
}
