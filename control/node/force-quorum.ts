import { z } from "zod";
import { type ClusterState, isRemoved, keptVolumes } from "../../brick/cluster/cluster-state.ts";
import { copiesLeft, volumesIn } from "../../brick/cluster/losses.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { AdminReply } from "../api/api.ts";
import { timeOf } from "../api/resources/fields.ts";
import type { Control } from "../control.ts";
import { members } from "../raft/configuration.ts";
import { bricksText, listText } from "../state/counted-text.ts";
import { askStats } from "./brick-stats.ts";

/**
 * `endisk force-quorum` lets the surviving bricks continue after most voters are lost for good.
 *
 * Other systems have the operator restart a node with a flag or a file. This command works on
 * running bricks, so it can check what operators get wrong in a hurry: that there really is no
 * quorum, that only the lost bricks are unreachable, and that the survivor with the newest log
 * becomes leader. It leaves no flag behind that could force the quorum a second time.
 */

/** This many unused brick numbers are expelled too: bricks may have joined unseen by survivors. */
const unseenBricks = 8;
const volumesNamedMax = 8;

const forceRequest = z.object({ lost: z.array(z.int()), acceptLoss: z.boolean() });
export type ForceRequest = z.infer<typeof forceRequest>;

const faultSchema = z.object({
  code: z.enum(["conflict", "not_found", "unavailable"]),
  message: z.string(),
});

/** Tells the survivor with the newest Raft log to force a quorum. */
export const forceQuorumMessage = message({
  type: 13,
  level: 1,
  request: json(forceRequest),
  reply: json<AdminReply<null>>(
    z.discriminatedUnion("ok", [
      z.object({ ok: z.literal(true), value: z.null() }),
      z.object({ ok: z.literal(false), fault: faultSchema }),
    ]),
  ),
  // Long enough for the other brick to wait twice for a leader and to query all bricks.
  timeoutMs: 30_000,
});

interface ForceParts {
  readonly number: BrickNumber;
  readonly platform: Platform;
  readonly calls: Calls;
  readonly control: Control;
}

/** Serves the requests that other survivors forward to this brick. */
export function serveForceQuorum(node: ForceParts): void {
  node.calls.handle(forceQuorumMessage, async (request, reply) => {
    reply(await forceQuorum(node, request, false));
  });
}

/** Forces a quorum and removes the lost bricks. Without `acceptLoss` it only lists the risks. */
export async function forceQuorum(
  node: ForceParts,
  request: ForceRequest,
  mayForward = true,
): Promise<AdminReply<null>> {
  const { control, number: self } = node;
  const { lost } = request;
  if (lost.includes(self)) return refusal("conflict", `brick ${self} answers, so it is not lost`);
  const hasQuorum = await control.refresh();
  if (isDone(control, lost)) return hasQuorum ? { ok: true, value: null } : notYet;
  if (hasQuorum) {
    return refusal("conflict", "there is a quorum; use `endisk brick remove NUMBER --lost`");
  }
  const found = await findSurvivors(node, lost);
  if (!found.ok) return found;
  const { best, survivors } = found.value;
  if (best !== self && !mayForward) return notYet;
  if (best !== self) return (await node.calls.request(best, forceQuorumMessage, request)) ?? notYet;
  // A concurrent request may have forced the quorum meanwhile.
  if (isDone(control, lost)) return notYet;
  const state = control.loggedState();
  if (state.version === 0) return refusal("conflict", `no survivor knows the cluster; ${rescue}`);
  if (!request.acceptLoss) return refusal("conflict", risksText(state, lost));
  const unseen = Array.from({ length: unseenBricks }, (_, at) => state.brickNumberNext + at);
  // A joining brick appears in the cluster state before it becomes a Raft member.
  const others = Object.values(state.bricks)
    .map(({ number }) => number)
    .filter((number) => !survivors.includes(number) && !isRemoved(state, number));
  node.platform.log(`the quorum is forced: ${bricksText(lost)} given up for good`, "error");
  control.force(survivors, [...lost, ...others, ...unseen]);
  return (await control.refresh()) ? { ok: true, value: null } : notYet;
}

/** What forcing the quorum would put at risk, or why it would be refused. It changes nothing. */
export async function forcedQuorumRisks(
  node: ForceParts,
  { lost, acceptLoss }: ForceRequest,
): Promise<AdminReply<string[]>> {
  // The survivor that answers may be another brick, so the risks come as the text of a refusal.
  const reply = await forceQuorum(node, { lost, acceptLoss: false });
  if (reply.ok) return { ok: true, value: [] };
  const [, ...risks] = reply.fault.message.replace(goOnText, "").split(bullet);
  if (!acceptLoss || risks.length === 0) return reply;
  return { ok: true, value: [`the cluster gives up ${bricksText(lost)} for good`, ...risks] };
}

const bullet = "\n  - ";
const goOnText = "\nTo go on, say so with --accept-loss";
const rescue = "`endisk rescue` can still read the folders";
const notYet = refusal("unavailable", "the bricks have not settled; ask again to see how it ended");

function isDone(control: Control, lost: readonly BrickNumber[]): boolean {
  const { expelled = [] } = control.members();
  return lost.every((brick) => expelled.includes(brick));
}

/** Checks that only the lost bricks are unreachable, and finds the survivor with the newest log. */
async function findSurvivors(
  { control, calls, number: self }: ForceParts,
  lost: readonly BrickNumber[],
): Promise<AdminReply<{ best: BrickNumber; survivors: BrickNumber[] }>> {
  const known = members(control.members());
  const bricks = [...new Set([self, ...known, ...lost])].sort((a, b) => a - b);
  const answers = await Promise.all(bricks.map((brick) => askStats(calls, brick)));
  const logs = bricks.flatMap((brick, at) =>
    answers[at] ? { brick, ...answers[at].raftLog } : [],
  );
  const survivors = logs.map(({ brick }) => brick);
  const running = lost.filter((brick) => survivors.includes(brick));
  if (running.length > 0) return refusal("conflict", `${bricksText(running)} can still be reached`);
  // Compare logs as an election does (Raft §5.4.1). The stable sort makes all survivors agree.
  const [best] = logs
    .filter(({ isWhole }) => isWhole)
    .sort((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex);
  if (best === undefined) return refusal("conflict", `no survivor's Raft log is intact; ${rescue}`);
  // Only the brick with the newest log knows the membership for certain.
  if (best.brick !== self) return { ok: true, value: { best: best.brick, survivors } };
  const stranger = lost.find((brick) => !known.includes(brick));
  if (stranger !== undefined) {
    return refusal("not_found", `brick ${stranger} is no member; these are ${known.join(", ")}`);
  }
  const silent = bricks.filter((brick) => !survivors.includes(brick));
  const unnamed = silent.filter((brick) => !lost.includes(brick));
  if (unnamed.length > 0) {
    const why = `${bricksText(unnamed)} cannot be reached either: start what can run, and name all others, as in --lost ${silent.join(" ")}`;
    return refusal("conflict", why);
  }
  return { ok: true, value: { best: self, survivors } };
}

function risksText(state: ClusterState, lost: readonly BrickNumber[]): string {
  const gone = [...state.shards.keys()].filter((shard) =>
    state.shards[shard]!.members.every((brick) => lost.includes(brick)),
  );
  const unmapped = volumesIn(state, gone);
  const holders = lost.filter((brick) => state.bricks[brick]?.spare === false).length;
  // While a repair is pending, some data may have only one copy, so assume the worst.
  const isRepairing = Object.values(state.bricks).some(({ health }) => health.repairPending > 0);
  const thin = keptVolumes(state).filter(
    (volume) =>
      (isRepairing ? 1 : copiesLeft(state, volume)) <= holders && !unmapped.includes(volume),
  );
  // A volume's first use may give it other shards, which only the lost voters would know.
  const unused = keptVolumes(state).filter(({ isNew }) => isNew);
  const mirrors = Object.values(state.mirrors).filter(({ role }) => role === "primary");
  const names = (volumes: readonly { name: string }[]) => {
    const all = volumes.map(({ name }) => name);
    return listText(all, volumesNamedMax);
  };
  const risks = [
    `If ${bricksText(lost)} went on while the survivors were away, all that hosts and operators did since then is lost, and END cannot tell. The last change of the cluster that is known here is of ${timeOf(state.wallTimeMs)}.`,
    ...(unmapped.length > 0
      ? [
          `No survivor has the whole address map of ${names(unmapped)}: these volumes are probably lost.`,
        ]
      : []),
    ...(thin.length > 0
      ? [
          `${thin.length === 1 ? "Volume" : "Volumes"} ${names(thin)} may have had all copies of some data there. \`endisk status\` will name what is lost.`,
        ]
      : []),
    ...(unused.length > 0
      ? [
          `No survivor has heard that ${names(unused)} had been used. If a host wrote to such a volume, it may now read as empty, without an error.`,
        ]
      : []),
    ...(mirrors.length > 0
      ? [
          `This site is the primary of ${mirrors.length === 1 ? "mirror" : "mirrors"} ${names(mirrors)}, so the secondary may have data that are lost here. To go on with those, first run \`endisk mirror failover --force\` there. Otherwise take a snapshot there: it will follow this site again, and lose the same data.`,
        ]
      : []),
    `Make sure that ${bricksText(lost)} cannot start again. Until it hears of this from a survivor or a paired site, such a brick may serve old data to hosts. Then it stops for good.`,
  ];
  const list = risks.map((risk) => bullet + risk).join("");
  return `it gives up ${bricksText(lost)} for good, and cannot be undone.${list}${goOnText}`;
}

function refusal(code: z.infer<typeof faultSchema>["code"], why: string): AdminReply<never> {
  return { ok: false, fault: { code, message: `cannot force the quorum: ${why}` } };
}
