import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import {
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import type { ChapRecord, SealedSecret } from "../../../brick/cluster/records/initiator-records.ts";
import { type SecretRecord, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { sealedKey } from "../accounts/account-schema.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { brickNumber, type CommandIn, id128, plainCommand } from "../command-row.ts";
import { bricksText, isAre } from "../counted-text.ts";
import { chap, initiatorName, sealedChapSecret } from "../hosts/access-schema.ts";
import { withoutOldSecretCredentials } from "../hosts/credential-commands.ts";

/** The commands of a rotation of the cluster's secret, in the order of its steps. */

/** The most credentials that one command seals anew. With a TLS key, they fit into a command. */
export const resealedMax = 64;
/** The most lost bricks that the advice to rotate names. */
const exposedByMax = 8;
/** A list may name every brick of the largest cluster. */
const listedBricksMax = 1024;

const secretId = z.string().regex(/^[0-9a-f]{16}$/, "16 lower-case hex digits");
/** A sealed secret of 32 bytes (api/secret-seal.ts). */
export const sealedSecret = z.string().regex(/^[0-9a-f]{136}$/, "136 lower-case hex digits");
/** The longest URL or password of a receiver of notifications. */
export const receiverSecretBytesMax = 2048;
export const sealedReceiverSecret = z
  .string()
  .max(2 * receiverSecretBytesMax + 72)
  .regex(/^[0-9a-f]+$/, "lower-case hex digits");
const bricks = z.array(brickNumber).max(listedBricksMax).readonly();

export const secretCommands = {
  /** Asks for a new secret, which the bricks `without` do not get. */
  beginRotation: plainCommand(beginRotation, {
    without: bricks,
    revokeTokens: z.boolean().optional(),
  }),
  /** Names the secret that the leader has drawn. An earlier draw can never come into force now. */
  drawSecret: plainCommand(drawSecret, { id: secretId, recipients: bricks }),
  /** Brings the drawn secret into force. Every recipient has stored it. */
  switchSecret: plainCommand(switchSecret, {
    id: secretId,
    previous: sealedSecret,
  }),
  /** Replaces records that are sealed with the previous secret. A null `name` is discovery. */
  reseal: plainCommand(reseal, {
    id: secretId,
    credentials: z
      .array(z.object({ name: initiatorName.nullable(), chap }))
      .max(resealedMax)
      .readonly(),
    grants: z
      .array(z.object({ uuid: id128, host: initiatorName, secret: sealedChapSecret }))
      .max(resealedMax)
      .readonly()
      .optional(),
    sealedKey: sealedKey.nullable(),
    sites: z
      .array(z.object({ id: id128, sealed: sealedSecret }))
      .max(resealedMax)
      .readonly()
      .optional(),
    receiver: z.object({ id: id128, sealed: sealedReceiverSecret }).optional(),
  }),
  /** Records that a brick has the secret in force, and accepts no older one. */
  confirmSecret: plainCommand(confirmSecret, { id: secretId, number: brickNumber }),
  /** Records that a brick has shown the recovery key. The first secret's `id` is empty. */
  noteKeyShown: plainCommand(noteKeyShown, { id: secretId.or(z.literal("")) }),
};
type CommandOf<Type> = CommandIn<typeof secretCommands, Type>;

function beginRotation(state: ClusterState, command: CommandOf<"beginRotation">): Applied {
  const unknown = command.without.find((number) => brickOf(state, number) === undefined);
  if (unknown !== undefined) return refuse(state, "unknown", `there is no brick ${unknown}`);
  const without = members(state).filter((number) => command.without.includes(number));
  const { rotation } = secretOf(state);
  // A repeated request can add the revocation, but cannot call it off.
  const revokesTokens = command.revokeTokens || rotation?.revokesTokens;
  if (isDeepStrictEqual(rotation?.without, without) && revokesTokens === rotation?.revokesTokens) {
    return refuse(state, "no_change", "the secret is being rotated already");
  }
  const obstacle = rotationObstacle(state, without);
  if (obstacle !== null) return refuse(state, "not_now", `cannot rotate the secret: ${obstacle}`);
  const begun = { without, ...(revokesTokens && { revokesTokens }), id: "", recipients: [] };
  return done(withSecret(state, { rotation: begun }));
}

function drawSecret(state: ClusterState, { id, recipients }: CommandOf<"drawSecret">): Applied {
  const { rotation } = secretOf(state);
  if (rotation === null || !isDeepStrictEqual(recipients, recipientsOf(state, rotation.without))) {
    return refuse(state, "stale", "no rotation with these bricks is under way");
  }
  return done(withSecret(state, { rotation: { ...rotation, id, recipients } }));
}

function switchSecret(state: ClusterState, { id, previous }: CommandOf<"switchSecret">): Applied {
  const record = secretOf(state);
  const { rotation } = record;
  if (rotation?.id !== id || !isDrawCurrent(state)) {
    return refuse(state, "stale", `secret ${id} is not the one that the bricks have`);
  }
  if (record.previous !== null) return refuse(state, "not_now", "the last rotation is unfinished");
  const obstacle = rotationObstacle(state, rotation.without);
  if (obstacle !== null) return refuse(state, "not_now", obstacle);
  const secret = {
    id,
    rotatedMs: state.wallTimeMs,
    rotation: null,
    previous,
    unconfirmed: rotation.recipients,
    leftOut: rotation.without.filter((number) => !isRemoved(state, number)),
    exposedBy: [],
  };
  // Credentials end now, not when the rotation begins, or the old secret could make further ones.
  const revoked = withoutOldSecretCredentials(state, rotation.revokesTokens === true);
  return done(withoutUnusedPrevious({ ...revoked, secret }));
}

/** A record that was replaced since the leader read it has the new seal already, and is kept. */
function reseal(state: ClusterState, command: CommandOf<"reseal">): Applied {
  const { id, previous } = secretOf(state);
  if (id !== command.id || previous === null) {
    return refuse(state, "stale", `nothing is left to seal with secret ${command.id}`);
  }
  const initiators = { ...state.initiators };
  let { discoveryChap, certificate } = state;
  for (const { name, chap } of command.credentials) {
    const known = name === null ? discoveryChap : initiators[name]?.chap;
    if (!isSealedBefore(state, known?.secret.sealed)) continue;
    if (name === null) discoveryChap = chap;
    else initiators[name] = { ...initiators[name], name, chap };
  }
  if (command.sealedKey !== null && isSealedBefore(state, certificate?.sealedKey)) {
    certificate = { ...certificate!, sealedKey: command.sealedKey };
  }
  const sites = { ...state.sites };
  for (const { id, sealed } of command.sites ?? []) {
    if (isSealedBefore(state, sites[id]?.sealed)) sites[id] = { ...sites[id]!, sealed };
  }
  const receivers = state.receivers?.map((known) => {
    const isMeant = known.id === command.receiver?.id && isSealedBefore(state, known.sealed);
    return isMeant ? { ...known, ...command.receiver } : known;
  });
  const resealed = { initiators, discoveryChap, certificate, sites };
  const after = (command.grants ?? []).reduce(withResealedGrant, state);
  return done(withoutUnusedPrevious({ ...after, ...resealed, ...(receivers && { receivers }) }));
}

function withResealedGrant(state: ClusterState, { uuid, host, secret }: GrantSecret): ClusterState {
  const volume = volumeByUuid(state, uuid);
  const grant = volume?.access[host];
  if (volume === undefined || !isSealedBefore(state, grant?.secret?.sealed)) return state;
  const access = { ...volume.access, [host]: { ...grant!, secret } };
  return { ...state, volumes: { ...state.volumes, [volume.name]: { ...volume, access } } };
}

function confirmSecret(state: ClusterState, { id, number }: CommandOf<"confirmSecret">): Applied {
  const record = secretOf(state);
  if (id !== record.id) return refuse(state, "stale", `secret ${id} is not in force`);
  if (!isAwaited(record, number)) {
    return refuse(state, "no_change", `brick ${number} has confirmed the secret already`);
  }
  return done(withSecret(state, withoutAwaited(record, number)));
}

function noteKeyShown(state: ClusterState, { id }: CommandOf<"noteKeyShown">): Applied {
  const record = secretOf(state);
  if (id !== record.id) return refuse(state, "stale", `secret ${id} is not in force`);
  if (record.isKeyShown) return refuse(state, "no_change", "the recovery key was shown before");
  return done(withSecret(state, { isKeyShown: true }));
}

/** Stops waiting for a brick that is being removed. A lost one takes the secret with it. */
export function withoutSecretHolder(
  state: ClusterState,
  number: BrickNumber,
  isLost: boolean,
): ClusterState {
  const record = secretOf(state);
  if (!isLost && !isAwaited(record, number)) return state;
  const exposing = isLost && !record.leftOut.includes(number) ? [number] : [];
  const exposedBy = [...record.exposedBy, ...exposing].slice(-exposedByMax);
  return withSecret(state, { ...withoutAwaited(record, number), exposedBy });
}

/** Why the secret cannot change now, and what would help. Null if it can. */
export function rotationObstacle(
  state: ClusterState,
  without: readonly BrickNumber[],
): string | null {
  const isUp = (number: BrickNumber) => isReachable(brickOf(state, number));
  const running = without.filter(isUp);
  if (running.length > 0) {
    return `${bricksText(running)} ${isAre(running.length)} up, and only a brick that is down can be left out; stop it, or do not name it in --without`;
  }
  const recipients = recipientsOf(state, without);
  const down = recipients.filter((number) => !isUp(number));
  if (down.length > 0) {
    const all = members(state).filter((number) => !isUp(number));
    return `${bricksText(down)} ${isAre(down.length)} down; start it, remove it, or leave it out with \`endisk secret rotate --without ${all.join(" ")}\``;
  }
  const voters = Object.values(state.bricks).filter(({ voter }) => voter);
  const kept = voters.filter(({ number }) => recipients.includes(number));
  if (2 * kept.length > voters.length) return null;
  return `only ${kept.length} of ${voters.length} voters would get it, which is no quorum; start another voter`;
}

export function recipientsOf(state: ClusterState, without: readonly BrickNumber[]): BrickNumber[] {
  return members(state).filter((number) => !without.includes(number));
}

/**
 * Whether the drawn secret is meant for exactly the present bricks. A brick that has joined since
 * lacks it, and one that was removed since may know it.
 */
export function isDrawCurrent(state: ClusterState): boolean {
  const { rotation } = secretOf(state);
  if (rotation === null) return false;
  return isDeepStrictEqual(rotation.recipients, recipientsOf(state, rotation.without));
}

/** Whether the brick has yet to confirm the secret in force. */
export function isAwaited({ unconfirmed, leftOut }: SecretRecord, number: BrickNumber): boolean {
  return unconfirmed.includes(number) || leftOut.includes(number);
}

/** Whether there is a text, and it was sealed with another secret than the one in force. */
export function isSealedBefore(state: ClusterState, sealed: string | undefined): boolean {
  return sealed !== undefined && !sealed.startsWith(secretOf(state).id);
}

export function refuseOldSeal(state: ClusterState): Applied {
  return refuse(state, "stale", "the cluster's secret has just been rotated; repeat the command");
}

/** The credentials that are still sealed with the previous secret. A null `name` is discovery. */
export function credentialsToReseal(
  state: ClusterState,
): { name: string | null; chap: ChapRecord }[] {
  const all = [{ name: null, chap: state.discoveryChap }, ...Object.values(state.initiators)];
  return all.flatMap(({ name, chap }) =>
    chap !== null && isSealedBefore(state, chap.secret.sealed) ? { name, chap } : [],
  );
}

interface GrantSecret {
  readonly uuid: string;
  readonly host: string;
  readonly secret: SealedSecret;
}

/** The same for the secrets of grants. Those of deleted volumes are never used again. */
export function grantsToReseal(state: ClusterState): GrantSecret[] {
  return Object.values(state.volumes).flatMap(({ uuid, access }) =>
    Object.entries(access).flatMap(([host, { secret }]) =>
      isSealedBefore(state, secret?.sealed) ? { uuid, host, secret: secret! } : [],
    ),
  );
}

function withoutUnusedPrevious(state: ClusterState): ClusterState {
  const isUsed =
    credentialsToReseal(state).length > 0 ||
    grantsToReseal(state).length > 0 ||
    isSealedBefore(state, state.certificate?.sealedKey) ||
    state.receivers?.some(({ sealed }) => isSealedBefore(state, sealed)) ||
    Object.values(state.sites).some(({ sealed }) => isSealedBefore(state, sealed));
  return isUsed ? state : withSecret(state, { previous: null });
}

function members(state: ClusterState): BrickNumber[] {
  const present = Object.values(state.bricks).filter(({ status }) => status !== "removed");
  return present.map(({ number }) => number);
}

function withoutAwaited({ unconfirmed, leftOut }: SecretRecord, number: BrickNumber) {
  const isOther = (brick: BrickNumber) => brick !== number;
  return { unconfirmed: unconfirmed.filter(isOther), leftOut: leftOut.filter(isOther) };
}

function withSecret(state: ClusterState, changed: Partial<SecretRecord>): ClusterState {
  return { ...state, secret: { ...secretOf(state), ...changed } };
}
