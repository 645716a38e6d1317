import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { levelRefusal } from "../../../brick/rpc/feature-level.ts";
import { volumesLosingSpace } from "../../health/space-problems.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { newBrick } from "../../state/bricks/brick-commands.ts";
import { Refusal, refresh, refusalOf, replyOf } from "../admin/refusal.ts";
import type { JoinDetails } from "../api.ts";
import type { Joining } from "../api-server-io.ts";

const action = "POST /join";

/** Admits new bricks. They have no credentials yet, so POST /join is outside the API's routes. */
export function joiningAt(node: BrickNode): Joining {
  const hashOf = async (tokenId: string) => {
    await refresh(node);
    const token = node.control.state().joinTokens[tokenId];
    if (token === undefined) throw new Refusal("not_found", "there is no such token");
    return token.hash;
  };
  return {
    noteRefusal: (from) => void node.auditLog.record({ from, action, outcome: "refused" }),
    peerAddresses: () =>
      Object.values(node.control.state().bricks)
        .filter(({ reachable }) => reachable)
        .map(({ peerAddress }) => peerAddress),
    tokenHash: (tokenId) => replyOf(() => hashOf(tokenId)),
    join: (tokenId, { levels, ...details }, from) =>
      replyOf(async () => {
        const token = { tokenId, tokenHash: await hashOf(tokenId) };
        const call = { who: `join token ${tokenId}`, from, action };
        const state = node.control.state();
        const unfit =
          (levels && levelRefusal(state.level, levels)) ?? witnessRefusal(state, details);
        if (unfit) {
          void node.auditLog.record({ ...call, outcome: "conflict" });
          throw new Refusal("conflict", `this brick cannot join: ${unfit}`);
        }
        const result = await node.control.submit({ type: "joinBrick", ...token, ...details });
        if (!result.ok) {
          const refusal = refusalOf(result.fault);
          void node.auditLog.record({ ...call, outcome: refusal.code });
          throw refusal;
        }
        // The caller gets the cluster secret next. So does a retry, which makes no event.
        const fields = { number: result.value, peerAddress: details.peerAddress };
        await node.auditLog.record({ ...call, role: "admin", fields, outcome: "ok" });
        const { clusterId, bricks, level } = node.control.state();
        const peers = Object.values(bricks)
          .filter((brick) => brick.number !== result.value && brick.status !== "removed")
          .map(({ number, peerAddress, apiAddress }) => ({ number, peerAddress, apiAddress }));
        return { clusterId, number: result.value, level, peers };
      }),
  };
}

/** A witness brings no space, but may be the third failure domain, with which two need space. */
function witnessRefusal(state: ClusterState, details: JoinDetails): string | null {
  if (!details.witness) return null;
  const witness = { ...newBrick(state.brickNumberNext, details), spare: true };
  if (volumesLosingSpace(state, [{ ...witness, status: "up" }]).length === 0) return null;
  return "with a witness, writes need space in two failure domains, and would stop because one is full; first add a brick there or delete data, or join without --witness";
}
