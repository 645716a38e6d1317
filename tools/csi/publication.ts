import {
  createHash,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
  hkdfSync,
  type KeyObject,
} from "node:crypto";
import { formatVersions, versionRefusal } from "../../brick/format-versions.ts";
import {
  type AttachGrant,
  attachedHostPrefix,
  attachGrant,
} from "../../control/api/attach-protocol.ts";
import { CsiError } from "./csi-error.ts";

/**
 * A publication is one node's access to one volume, from ControllerPublishVolume to its reverse.
 * The node needs a CHAP secret for it, but holds no API token, and all that CSI carries between
 * controller and node is readable in Kubernetes. So the two agree on the secret by X25519
 * (RFC 7748): the node id carries the node's public key, and the publish context carries one that
 * the controller made for this publication alone.
 *
 * No two publications have the same secret. So the sessions of a fenced node can never log in again
 * and deliver their queued writes, not even after the volume has returned to that node.
 */

/** A node as the controller knows it. */
export interface NodeIdentity {
  /** Its name in Kubernetes, cut to 63 characters. */
  readonly name: string;
  /** 32 bytes in base64url. */
  readonly publicKey: string;
}

/** What ControllerPublishVolume tells the node. Nothing in it is secret. */
export interface Publication extends AttachGrant {
  /** The controller's public key. It differs for each publication, and so identifies one. */
  readonly publicKey: string;
  /** The cluster refuses this node's writes. */
  readonly isReadOnly: boolean;
}

const nameLengthMax = 63;
const publicKeyPattern = /^[\w-]{43}$/;

export function newPrivateKey(): KeyObject {
  return generateKeyPairSync("x25519").privateKey;
}

export function publicKeyOf(privateKey: KeyObject): string {
  return createPublicKey(privateKey).export({ format: "jwk" }).x!;
}

/** `name` must be a name of a Kubernetes node: a-z, 0-9, '-' and '.'. */
export function nodeIdOf({ name, publicKey }: NodeIdentity): string {
  return `${name.slice(0, nameLengthMax)}:${publicKey}`;
}

/** Returns null if no node plugin can have made this id. */
export function nodeIn(nodeId: string): NodeIdentity | null {
  const [, name, publicKey = ""] = /^([a-z0-9.-]{1,63}):(.*)$/.exec(nodeId) ?? [];
  return name !== undefined && publicKeyPattern.test(publicKey) ? { name, publicKey } : null;
}

/** False if the name may have been cut, so that another node could have it too. */
export function hasWholeName({ name }: NodeIdentity): boolean {
  return name.length < nameLengthMax;
}

/** The node's iSCSI name and CHAP user. A reinstalled node has a new key, and so a new name. */
export function hostNameOf({ name, publicKey }: NodeIdentity): string {
  const keyHash = createHash("sha256").update(publicKey).digest("hex").slice(0, 16);
  return `${attachedHostPrefix}${name.slice(0, nameLengthMax)}:${keyHash}`;
}

/** Whether this iSCSI name may be that of the Kubernetes node, with any key. */
export function isHostOfNode(host: string, nodeName: string): boolean {
  return host.startsWith(`${attachedHostPrefix}${nodeName.slice(0, nameLengthMax)}:`);
}

/**
 * The CHAP secret of a publication, from one side's private key and the other side's public key.
 * Returns null for a public key of small order, which would give a secret that everybody knows.
 */
export function chapSecretOf(privateKey: KeyObject, otherKey: string, volumeId: string) {
  const publicKey = createPublicKey({
    key: { kty: "OKP", crv: "X25519", x: otherKey },
    format: "jwk",
  });
  try {
    const shared = diffieHellman({ privateKey, publicKey });
    const secret = hkdfSync("sha256", shared, "", `endisk csi chap ${volumeId}`, 24);
    return Buffer.from(secret).toString("base64url");
  } catch {
    return null;
  }
}

/** Each portal has a key of its own, because CSI limits a string to 128 bytes. */
export function publishContextOf(publication: Publication): Record<string, string> {
  const { target, wwn, publicKey, isReadOnly, portals } = publication;
  const entries = portals.flatMap(({ brick, portalAddress, apiAddress }) => [
    [`portal-${brick}`, portalAddress],
    [`api-${brick}`, apiAddress],
  ]);
  const [version, readOnly] = [String(formatVersions["CSI publish context"]), String(isReadOnly)];
  return { version, target, wwn, publicKey, readOnly, ...Object.fromEntries(entries) };
}

/** Reads a publish context. It has a few portals, each on another machine as far as there are. */
export function publicationIn(context: Readonly<Record<string, string>>): Publication {
  const refusal = versionRefusal("CSI publish context", { version: Number(context.version) });
  if (refusal !== null) throw new CsiError("FAILED_PRECONDITION", refusal);
  const portals = Object.entries(context).flatMap(([key, portalAddress]) => {
    const brick = /^portal-(\d+)$/.exec(key)?.[1];
    if (brick === undefined) return [];
    const apiAddress = context[`api-${brick}`];
    return [{ brick: Number(brick), machine: brick, isUp: true, portalAddress, apiAddress }];
  });
  const grant = attachGrant.safeParse({ ...context, portals }).data;
  const { publicKey = "", readOnly } = context;
  if (grant === undefined || portals.length === 0 || !publicKeyPattern.test(publicKey)) {
    const message = "publish_context is not what ControllerPublishVolume has returned";
    throw new CsiError("INVALID_ARGUMENT", message);
  }
  return { ...grant, publicKey, isReadOnly: readOnly === "true" };
}
