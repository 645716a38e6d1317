import { z } from "zod";
import { attachedHostPrefix } from "../../control/api/attach-protocol.ts";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode } from "../exit-codes.ts";

/**
 * Grants are not exclusive, because in a live migration both nodes have the disk. Proxmox also
 * leaves disks active on nodes that no longer use them. These rules say whose grants may be ended.
 *
 * Only the node that owns the guest knows that the guest runs nowhere else. Without Proxmox's
 * quorum it knows nothing: its guest may have been started elsewhere.
 */

const nodeName = z
  .string()
  .regex(/^[a-z0-9-]{1,63}$/i, "is not a node's name")
  .toLowerCase();

/**
 * What Proxmox says at the time of a call. `owner` is the node of the guest whose configuration has
 * the disk, or else of the guest in the disk's name. It is null if there is no one such node.
 */
export const nodeFacts = z.object({
  here: nodeName,
  owner: nodeName.nullable(),
  online: z.array(nodeName),
  hasQuorum: z.boolean(),
});
export type NodeFacts = z.infer<typeof nodeFacts>;

type Granted = Pick<Volume, "name" | "allowed">;

/** The node's iSCSI name and CHAP user. */
export function hostNameOf(node: string): string {
  return `${attachedHostPrefix}${node}:proxmox`;
}

/** Null for a host that is no node. */
export function nodeOf(host: string): string | null {
  const node = host.split(":")[1] ?? "";
  return hostNameOf(node) === host ? node : null;
}

function isOwner({ here, owner, hasQuorum }: NodeFacts): boolean {
  return hasQuorum && owner === here;
}

/** The hosts to fence at an activation: the guest may have been moved from one of them. */
export function deadHosts({ allowed }: Granted, nodes: NodeFacts): string[] {
  if (!isOwner(nodes)) return [];
  const alive = [null, nodes.here, ...nodes.online];
  return allowed.map(({ host }) => host).filter((host) => !alive.includes(nodeOf(host)));
}

/** The hosts to fence before a rollback, rename or deletion. Throws if one may need the disk. */
export function leftoverHosts({ name, allowed }: Granted, nodes: NodeFacts): string[] {
  return allowed.map(({ host }) => {
    const node = nodeOf(host);
    if (node === nodes.here || (node !== null && isOwner(nodes))) return host;
    const why =
      node === null
        ? `is allowed to host ${host}, which is no node of this storage; detach it there`
        : `is active on node ${node}, where a guest may be using it; do this on that node`;
    const deny = `\`endisk volume deny ${name} ${host}\``;
    throw new CommandError(exitCode.inUse, `volume ${name} ${why}, or run ${deny}`);
  });
}
