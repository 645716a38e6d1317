import {
  type ClusterState,
  type VolumeRecord,
  volumeByUuid,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { versionRefusal } from "../../../brick/format-versions.ts";
import { isSameSecret } from "../../../brick/same-secret.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { findUsers, usersText } from "../../node/volume-users.ts";
import { apply } from "../../state/cluster-machine.ts";
import type { Command } from "../../state/commands.ts";
import { listsHostRecord } from "../../state/hosts/access.ts";
import { losesAccess } from "../../state/hosts/access-commands.ts";
import { endedTokenText, volumeOfToken } from "../../state/volumes/attach-commands.ts";
import { asOneChange } from "../admin/one-change.ts";
import { Refusal, refresh, refusalOf, replyOf } from "../admin/refusal.ts";
import { type AdminReply, faultReply } from "../api.ts";
import {
  type AttachDetails,
  type AttachGrant,
  attachDetails,
  attachPath,
  attachRequest,
  attachTokenSecret,
} from "../attach-protocol.ts";
import { noContactText, sharedCatchUp } from "../catch-up.ts";
import { sealedChap, wrongSecret } from "../chap-secret.ts";
import { joinProof, openGrant, sealGrant } from "../join-token.ts";
import { grantOwner, openSecret, sealIvBytes, secretFor, secretInForce } from "../secret-seal.ts";
import { attachGrantOf } from "../volumes/volume-access.ts";

/**
 * The cluster's side of attach-protocol.ts. Once the caller has proven its key, faults are
 * encrypted too, and the host can rely on them.
 */

/** Answers the JSON body of a request. The value is an encrypted `AdminReply`, in hex. */
export type Attaching = (body: unknown, from: string) => Promise<AdminReply<string>>;

interface AttachingDeps {
  readonly node: BrickNode;
  random(bytes: number): Buffer;
}

const action = `POST ${attachPath}`;

export function attachingAt(deps: AttachingDeps): Attaching {
  const { node } = deps;
  const catchUp = sharedCatchUp(node.control);
  return async (body, from) => {
    const refusal = versionRefusal("attach request", body);
    if (refusal !== null) return faultReply("invalid", refusal);
    const request = requestIn(body);
    // This brick may not know yet of a new host, a new grant or a new cluster secret.
    if (request !== null && provenRequest(node, request) === null && !(await catchUp())) {
      return faultReply("unavailable", noContactText);
    }
    const proven = request && provenRequest(node, request);
    if (proven === null) {
      void node.auditLog.record({ from, action, outcome: "refused" });
      return faultReply("refused", "");
    }
    const { details, key, nonce } = proven;
    const { attachTokens, initiators } = node.control.state();
    const { project } =
      ("tokenId" in details ? attachTokens[details.tokenId] : initiators[details.host]) ?? {};
    const reply = await replyOf(() => answer(deps, proven));
    if (details.action !== "show") {
      const { host } = details;
      const who = "tokenId" in details ? `attach token ${details.tokenId}` : `host ${host}`;
      const fields = { action: details.action, host };
      const outcome = reply.ok ? "ok" : reply.fault.code;
      // With a role, the entry is outside the share of the log that strangers can use up.
      const role = reply.ok ? ({ role: "operator", ...(project && { project }) } as const) : {};
      await node.auditLog.record({ who, ...role, from, action, fields, outcome });
    }
    const text = Buffer.from(JSON.stringify(reply));
    const sealed = sealGrant(key, nonce, deps.random(sealIvBytes), text);
    return { ok: true, value: sealed.toString("hex") };
  };
}

interface ProvenRequest {
  readonly details: AttachDetails;
  readonly key: Buffer;
  readonly nonce: Buffer;
}

/** Null if the body is malformed. */
function requestIn(body: unknown) {
  const request = attachRequest.safeParse(body).data;
  const details = request && detailsIn(request.details);
  return details ? { request, details } : null;
}

/** Null unless the request proves the key that its action needs. */
function provenRequest(
  node: BrickNode,
  { request, details }: NonNullable<ReturnType<typeof requestIn>>,
): ProvenRequest | null {
  const key = keyOf(node, details);
  if (!key) return null;
  const nonce = Buffer.from(request.nonce, "hex");
  const expected = joinProof(key, attachPath, nonce, request.details);
  return isSameSecret(Buffer.from(request.proof, "hex"), expected) ? { details, key, nonce } : null;
}

function detailsIn(text: string): AttachDetails | undefined {
  try {
    return attachDetails.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}

function keyOf({ control, secrets }: BrickNode, details: AttachDetails): Buffer | null {
  const state = control.state();
  if (details.action === "register") {
    return attachTokenSecret(secretInForce(secrets, state), details.tokenId);
  }
  const secret = grantSecretOf(state, details);
  if (details.action === "show" && secret !== undefined) {
    const owner = grantOwner(details.volume, details.host);
    return openSecret(secretFor(secrets, state, secret.sealed), owner, secret);
  }
  const chap = own(state.initiators, details.host)?.chap;
  if (!chap) return null;
  const owner = { initiator: details.host, prover: "initiator", user: chap.user } as const;
  return openSecret(secretFor(secrets, state, chap.secret.sealed), owner, chap.secret);
}

/** The secret of the grant that a `show` names by the volume's uuid, if it has one. */
function grantSecretOf(state: ClusterState, details: AttachDetails) {
  if (details.action !== "show") return undefined;
  return volumeByUuid(state, details.volume)?.access[details.host]?.secret;
}

async function answer(deps: AttachingDeps, request: ProvenRequest): Promise<AttachGrant | null> {
  const { node } = deps;
  const { details } = request;
  await refresh(node);
  if (details.action === "leave") return leave(node, details.host);
  if (details.action === "register") return register(deps, details, request);
  const state = node.control.state();
  const volume = volumeCalled(state, details.volume);
  const isListed =
    volume && (listsHostRecord(volume, details.host) || grantSecretOf(state, details));
  // The key was checked against an older state, whose grant may have been replaced since.
  if (isListed && keyOf(node, details)?.equals(request.key)) return attachGrantOf(state, volume);
  const message = `this host's access to volume ${details.volume} was revoked, or the volume was renamed or deleted`;
  throw new Refusal("forbidden", message);
}

async function register(
  { node, random }: AttachingDeps,
  details: Extract<AttachDetails, { action: "register" }>,
  { key, nonce }: ProvenRequest,
): Promise<AttachGrant> {
  const { host: name, tokenId: id } = details;
  const state = node.control.state();
  const volume = volumeOfToken(state, id);
  if (volume === undefined) throw new Refusal("refused", endedTokenText);
  if (volume.name !== details.volume) {
    throw new Refusal("refused", `the token is for volume ${volume.name}, not ${details.volume}`);
  }
  const secret = openGrant(key, nonce, Buffer.from(details.secret, "hex")) ?? Buffer.alloc(0);
  const wrong = wrongSecret(secret.toString("latin1"));
  if (wrong !== null) throw new Refusal("invalid", wrong);
  const given = { initiator: name, user: name, secret, weakest: "sha256", mutual: null } as const;
  const chap = sealedChap(secretInForce(node.secrets, state), given, random);
  const command = { type: "useAttachToken", id, name, chap, scope: volume.project } as const;
  await checkLoopbackUse(node, volume, command);
  await submit(node, command, `attach token ${id}`);
  return attachGrantOf(state, volume);
}

/**
 * A volume's first grant ends its loopback access. The holder of a token cannot force that on a
 * host which is logged in. So unlike `checkUse`, this does not let a silent brick stop the caller.
 */
async function checkLoopbackUse(node: BrickNode, { uuid, name }: VolumeRecord, command: Command) {
  const before = node.control.state();
  const { state: after } = apply(before, command);
  const loses = (host: string) => losesAccess(before, after, uuid, host);
  // "" stands for any host without a grant.
  if (!loses("")) return;
  const { users: cut } = await findUsers(node, [uuid], loses);
  if (cut.length === 0) return;
  const message = `cannot attach volume ${name}: that ends its loopback access, and ${usersText(before, cut)}; log out there, and give this token again`;
  throw new Refusal("conflict", message);
}

async function leave(node: BrickNode, host: string): Promise<null> {
  const state = node.control.state();
  const denials = Object.values(state.volumes)
    .filter((volume) => listsHostRecord(volume, host))
    .map(({ uuid }) => ({ type: "denyVolume", name: uuid, initiator: host }) as const);
  const steps = [...denials, { type: "removeInitiator", name: host } as const];
  for (const command of asOneChange(state, steps)) await submit(node, command, "endisk detach");
  return null;
}

async function submit({ control }: BrickNode, command: Command, by: string): Promise<void> {
  const result = await control.submit(command, by);
  if (!result.ok) throw refusalOf(result.fault);
}
