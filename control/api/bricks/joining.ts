import type { BrickNode } from "../../node/brick-node.ts";
import { Refusal, refresh, refusalOf, replyOf } from "../admin/refusal.ts";
import type { Joining } from "../api-server-io.ts";

/** Admits new bricks. They have no credentials yet, so POST /join is outside the API's routes. */
export function joiningAt(node: BrickNode): Joining {
  const hashOf = async (tokenId: string) => {
    await refresh(node);
    const token = node.control.state().joinTokens[tokenId];
    if (token === undefined) throw new Refusal("not_found", "there is no such token");
    return token.hash;
  };
  return {
    tokenHash: (tokenId) => replyOf(() => hashOf(tokenId)),
    join: (tokenId, details) =>
      replyOf(async () => {
        const token = { tokenId, tokenHash: await hashOf(tokenId) };
        const result = await node.control.submit({ type: "joinBrick", ...token, ...details });
        if (!result.ok) throw refusalOf(result.fault);
        const { clusterId, bricks } = node.control.state();
        const peers = Object.values(bricks)
          .filter((brick) => brick.number !== result.value && brick.status !== "removed")
          .map(({ number, peerAddress, apiAddress }) => ({ number, peerAddress, apiAddress }));
        return { clusterId, number: result.value, peers };
      }),
  };
}
