import type { AdminReply } from "../../../control/api/api.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { choosePortals } from "../../linux/attach/choose-portals.ts";
import { fenceHosts } from "../../linux/attach/fence-hosts.ts";
import { CsiError, quoted, required } from "../csi-error.ts";
import {
  chapSecretOf,
  hasWholeName,
  hostNameOf,
  type NodeIdentity,
  newPrivateKey,
  nodeIdOf,
  nodeIn,
  publicKeyOf,
  publishContextOf,
} from "../publication.ts";
import type { ControllerRequest } from "../specification.ts";
import { useOf, type VolumeUse } from "../volume-use.ts";
import { type Cluster, findVolume, requireVolume, unwrap } from "./cluster.ts";
import { noteUse } from "./lost-claims-io.ts";

/**
 * A publication is a grant on the volume's access list (see publication.ts). The grant's note keeps
 * both public keys, so a repeated call returns the same publish context, and the node's sessions
 * go on. The controller's private key is forgotten at once.
 *
 * Each change is conditional on the access version that was read before it. So of two controllers
 * only one wins, and a request that arrives late has no effect.
 */

type Grant = Volume["allowed"][number];

interface Published {
  readonly node: NodeIdentity;
  readonly controllerKey: string;
  readonly format: string;
}

export async function publishVolume(
  cluster: Cluster,
  request: ControllerRequest<"ControllerPublishVolume">,
) {
  const volumeId = required("volume_id", request.volumeId);
  const node = nodeIn(required("node_id", request.nodeId));
  const use = useOf(request.volumeCapability, "INVALID_ARGUMENT");
  const isReadOnly = use.isReadOnly || request.readonly;
  if (node === null) throw unknownNode(request.nodeId);
  const volume = await requireVolume(cluster, volumeId);
  const grant =
    grantOf(volume, node) ?? (await allow(cluster, volume, node, { ...use, isReadOnly }));
  const published = publishedBy(grant);
  const isSame =
    published?.format === use.format &&
    (grant.readOnly ?? false) === isReadOnly &&
    (grant.exclusive ?? false) === !use.isMultiNode;
  if (!isSame) {
    const message = `volume ${volume.name} is published to node ${node.name} with another access mode or format; unpublish it first`;
    throw new CsiError("ALREADY_EXISTS", message);
  }
  await noteUse(cluster, volume);
  const all = unwrap(await cluster.api("GET /v1/volumes/{name}/portals", { name: volumeId }));
  const portals = choosePortals(all, { ownAddresses: [], isClusterHere: true, used: [] });
  const publicKey = published.controllerKey;
  return { publishContext: publishContextOf({ ...all, portals, publicKey, isReadOnly }) };
}

async function allow(
  cluster: Cluster,
  volume: Volume,
  node: NodeIdentity,
  { format, isReadOnly, isMultiNode }: VolumeUse,
): Promise<Grant> {
  // A file system that is mounted elsewhere must not change, nor be read while it changes.
  const rival = volume.allowed.find((other) => {
    if (isOfNode(other, node)) return false;
    const isMountedThere = (publishedBy(other)?.format ?? "block") !== "block";
    const clashes = (format !== "block" && !other.readOnly) || (isMountedThere && !isReadOnly);
    return !isMultiNode || other.exclusive || clashes;
  });
  if (rival !== undefined) {
    const message = `cannot publish volume ${volume.name}: ${holderText(volume, rival)}`;
    throw new CsiError("FAILED_PRECONDITION", message);
  }
  const privateKey = newPrivateKey();
  const secret = chapSecretOf(privateKey, node.publicKey, volume.uuid);
  if (secret === null) throw unknownNode(nodeIdOf(node));
  const olderKeys = volume.allowed.filter((other) => isOfNode(other, node)).map(({ host }) => host);
  const { accessVersion: ifAccessVersion } =
    olderKeys.length === 0
      ? volume
      : unwrapChange(await fenceHosts(cluster.api, volume, olderKeys));
  const reply = await cluster.api("POST /v1/volumes/{name}/allow", {
    name: volume.uuid,
    to: hostNameOf(node),
    exclusive: !isMultiNode,
    readOnly: isReadOnly,
    secret,
    note: [publicKeyOf(privateKey), node.publicKey, format].join(" "),
    ifAccessVersion,
  });
  const grant = grantOf(unwrapChange(reply), node);
  if (grant !== undefined) return grant;
  throw new CsiError("ABORTED", `volume ${volume.name} was unpublished meanwhile`);
}

/** Answers only when the node is fenced. Without a node id, it fences all nodes. */
export async function unpublishVolume(
  cluster: Cluster,
  { volumeId, nodeId }: ControllerRequest<"ControllerUnpublishVolume">,
) {
  const volume = await findVolume(cluster, required("volume_id", volumeId));
  if (volume === null) return {};
  const node = nodeIn(nodeId);
  const isMeant = (grant: Grant) =>
    node === null ? nodeId === "" && publishedBy(grant) !== null : isOfNode(grant, node);
  const hosts = volume.allowed.filter(isMeant).map(({ host }) => host);
  unwrapChange(await fenceHosts(cluster.api, volume, hosts));
  return {};
}

/** Kubernetes names a node by its present id, which has another key after a reinstallation. */
function isOfNode(grant: Grant, node: NodeIdentity): boolean {
  const holder = publishedBy(grant)?.node;
  return grant.host === hostNameOf(node) || (holder?.name === node.name && hasWholeName(node));
}

/** After a conflict the caller tries again, and that call sees who has the volume now. */
function unwrapChange(reply: AdminReply<Volume>): Volume {
  if (reply.ok || reply.fault.code !== "conflict") return unwrap(reply);
  throw new CsiError("ABORTED", reply.fault.message);
}

function grantOf({ allowed }: Volume, node: NodeIdentity): Grant | undefined {
  return allowed.find(({ host }) => host === hostNameOf(node));
}

/** Null for a grant that the controller did not make. */
function publishedBy({ host, note = "" }: Grant): Published | null {
  const [controllerKey = "", nodeKey, format = ""] = note.split(" ");
  const node = nodeIn(`${host.split(":")[1]}:${nodeKey}`);
  return node !== null && hostNameOf(node) === host ? { node, controllerKey, format } : null;
}

export function publishedNodeIds({ allowed }: Volume): string[] {
  return allowed.flatMap((grant) => publishedBy(grant) ?? []).map(({ node }) => nodeIdOf(node));
}

/** Says which node or host has the volume, and how to take it away. */
export function holderText({ name }: Volume, grant: Grant): string {
  const node = publishedBy(grant)?.node;
  const fence = `\`endisk volume deny ${name} ${grant.host} --force\` fences it`;
  if (node === undefined) return `host ${grant.host} has access to it; ${fence}`;
  return `it is published to node ${nodeIdOf(node)}; if no VolumeAttachment is left for that node, ${fence}`;
}

function unknownNode(nodeId: string): CsiError {
  const message = `there is no node ${quoted(nodeId)}; use the id that NodeGetInfo returns`;
  return new CsiError("NOT_FOUND", message);
}
