import { z } from "zod";
import { type ClusterState, isRemoved, keptVolumes } from "../../brick/cluster/cluster-state.ts";
import { copiesLeft, volumesIn } from "../../brick/cluster/losses.ts";
import type { Host } from "../../brick/host/host.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { AdminFaultCode, AdminReply } from "../api/api.ts";
import { timeOf } from "../api/resources/fields.ts";
import type { Control } from "../control.ts";
import { members } from "../raft/configuration.ts";
import { bricksText, listText } from "../state/counted-text.ts";
import { askStats } from "./brick-stats.ts";

/**
 * `endisk force-quorum`: the bricks that still run go on, though most voters are lost for good.
 *
 * Where other systems have the operator stop a node and restart it with a flag or a file, this
 * works on running bricks. So it can check what operators get wrong in a hurry: that there really
 * is no quorum, that the lost bricks are silent and all others are here, and that the survivor with
 * the newest log is the one that leads. Nothing is left behind that could force it a second time.
 */

/** Bricks may have joined that no survivor knows of, so the next few numbers are expelled too. */
const unseenBricks = 8;
/** The other brick waits twice for a leader, and asks all bricks. */
const forwardTimeoutMs = 30_000;
const volumesNamedMax = 8;

const forceRequest = z.object({ lost: z.array(z.int()), acceptLoss: z.boolean() });
export type ForceRequest = z.infer<typeof forceRequest>;

interface ForceParts {
  readonly number: BrickNumber;
  readonly host: Host;
  readonly calls: Calls;
  readonly control: Control;
}

/** Takes the requests that other survivors pass on. Both ways they are JSON. */
export function serveForceQuorum(node: ForceParts): void {
  node.calls.serve(messageType.forceQuorum, async (_from, body, reply) => {
    const request = forceRequest.safeParse(jsonIn(body));
    if (!request.success) return;
    reply([Buffer.from(JSON.stringify(await forceQuorum(node, request.data, false)))]);
  });
}

/** Answers once the lost bricks are removed. Without `acceptLoss` it only says what that risks. */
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
  const survey = await surveyBricks(node, lost);
  if (!survey.ok) return survey;
  const { best, survivors } = survey.value;
  if (best !== self) return mayForward ? forward(node, best, request) : notYet;
  // Another request may have been quicker.
  if (isDone(control, lost)) return notYet;
  const state = control.loggedState();
  if (state.version === 0) return refusal("conflict", `no survivor knows the cluster; ${rescue}`);
  if (!request.acceptLoss) return refusal("conflict", risksText(state, lost));
  const unseen = Array.from({ length: unseenBricks }, (_, at) => state.brickNumberNext + at);
  // A brick is in the state before it is a member.
  const others = Object.values(state.bricks)
    .map(({ number }) => number)
    .filter((number) => !survivors.includes(number) && !isRemoved(state, number));
  node.host.log(`the quorum is forced: ${bricksText(lost)} given up for good`);
  control.force(survivors, [...lost, ...others, ...unseen]);
  return (await control.refresh()) ? { ok: true, value: null } : notYet;
}

const rescue = "`endisk rescue` can still read the folders";
const notYet = refusal("unavailable", "the bricks have not settled; ask again to see how it ended");

function isDone(control: Control, lost: readonly BrickNumber[]): boolean {
  const { expelled = [] } = control.members();
  return lost.every((brick) => expelled.includes(brick));
}

/** Checks that exactly the lost bricks are silent, and finds the survivor with the newest log. */
async function surveyBricks(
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
  // As in an election (Raft, section 5.4.1). The sort is stable, so all agree on the same brick.
  const [best] = logs
    .filter(({ isWhole }) => isWhole)
    .sort((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex);
  if (best === undefined) return refusal("conflict", `no survivor's Raft log is intact; ${rescue}`);
  // Only the newest log tells for certain which bricks there are.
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
  // Writes may have got fewer copies while bricks were away.
  const isRepairing = Object.values(state.bricks).some(({ health }) => health.repairPending > 0);
  const thin = keptVolumes(state).filter(
    (volume) =>
      (isRepairing ? 1 : copiesLeft(state, volume)) <= holders && !unmapped.includes(volume),
  );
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
    `Make sure that ${bricksText(lost)} cannot start again. Until a survivor reaches it, such a brick may serve old data to hosts. If it is only cut off, it stops for good once it is reached.`,
  ];
  const list = risks.map((risk) => `\n  - ${risk}`).join("");
  return `it gives up ${bricksText(lost)} for good, and cannot be undone.${list}\nTo go on, say so with --accept-loss`;
}

function forward(node: ForceParts, to: BrickNumber, request: ForceRequest) {
  const body = [Buffer.from(JSON.stringify(request))];
  return new Promise<AdminReply<null>>((resolve) => {
    node.calls.call(to, messageType.forceQuorum, body, forwardTimeoutMs, (reply) => {
      const answer = reply.ok ? (jsonIn(reply.body) as AdminReply<null> | undefined) : undefined;
      resolve(answer ?? notYet);
    });
  });
}

function refusal(code: AdminFaultCode, why: string): AdminReply<never> {
  return { ok: false, fault: { code, message: `cannot force the quorum: ${why}` } };
}

function jsonIn(body: Buffer): unknown {
  try {
    return JSON.parse(body.toString("utf8"));
  } catch {
    return undefined;
  }
}
