import { z } from "zod";
import { rebalanceModes } from "../../brick/cluster/cluster-state.ts";
import { chap, initiatorName, lun } from "../state/access-schema.ts";
import { bricksMax } from "../state/brick-commands.ts";
import { tokenValidMsMax, volumeName } from "../state/values.ts";
import { wrongValuesText } from "../state/wrong-values.ts";
import { type AdminReply, checkVolume, invalid } from "./api.ts";
import type { AdminBackend } from "./backend.ts";
import { backupCalls } from "./backup-calls.ts";
import { makeJoinToken } from "./join-token.ts";
import { type MemberCall, memberCall, type RandomBytes } from "./member-call.ts";
import { snapshotCalls } from "./snapshot-calls.ts";
import { changeOnce, isChange } from "./uncertain.ts";

/**
 * The calls of the command line, by name. Each checks its fields, and has the cluster carry it out.
 * They travel as JSON, in POST /member/NAME.
 */

const nothing = z.object({});
const number = z.int().min(1).max(65_535);
const text = z.string().max(256);
const named = z.object({ name: text });
const bricked = z.object({ number });

export const memberCalls = {
  Status: memberCall(nothing, (backend) => backend.status()),
  Events: memberCall(z.object({ since: z.int().min(0) }), (backend, { since }) =>
    backend.events(since),
  ),
  BrickList: memberCall(nothing, async (backend) => {
    const reply = await backend.status();
    return reply.ok ? { ok: true, value: { bricks: reply.value.bricks } } : reply;
  }),
  BrickShow: memberCall(bricked, (backend, asked) => backend.brickShow(asked.number)),
  BrickDrain: memberCall(bricked.extend({ cancel: z.boolean() }), (backend, asked) =>
    backend.brickDrain(asked.number, asked.cancel),
  ),
  BrickUse: memberCall(bricked, (backend, asked) => backend.brickUse(asked.number)),
  BrickRemove: memberCall(
    bricked.extend({ lost: z.boolean(), acceptLoss: z.boolean() }),
    (backend, { number, lost, acceptLoss }) => backend.brickRemove(number, lost, acceptLoss),
  ),
  ForceQuorum: memberCall(
    z.object({ lost: z.array(number).min(1).max(bricksMax), acceptLoss: z.boolean() }),
    (backend, { lost, acceptLoss }) => backend.forceQuorum(lost, acceptLoss),
  ),
  Rebalance: memberCall(z.object({ mode: z.enum(rebalanceModes) }), (backend, { mode }) =>
    backend.rebalance(mode),
  ),
  VolumeCreate: memberCall(
    z.object({ name: text, sizeBytes: z.number(), copies: z.number(), encrypt: z.boolean() }),
    async (backend, { name, sizeBytes, copies, encrypt }) => {
      const fault = checkVolume(name, sizeBytes, copies);
      if (fault !== null) return { ok: false, fault };
      return backend.volumeCreate(name, sizeBytes, copies, encrypt);
    },
  ),
  VolumeList: memberCall(nothing, async (backend) => {
    const reply = await backend.status();
    if (!reply.ok) return reply;
    const { volumes, deleted } = reply.value;
    return { ok: true, value: { volumes, deleted } };
  }),
  VolumeShow: memberCall(named, (backend, { name }) => backend.volumeShow(name)),
  VolumeResize: memberCall(
    z.object({ name: text, sizeBytes: z.number(), shrink: z.boolean(), force: z.boolean() }),
    async (backend, { name, sizeBytes, shrink, force }) => {
      const fault = checkVolume(name, sizeBytes, null);
      if (fault !== null) return { ok: false, fault };
      return backend.volumeResize(name, sizeBytes, shrink, force);
    },
  ),
  VolumeRename: memberCall(
    z.object({ name: volumeName, to: volumeName, force: z.boolean() }),
    (backend, { name, to, force }) => backend.volumeRename(name, to, force),
  ),
  VolumeProtect: memberCall(named.extend({ copies: z.number() }), (backend, { name, copies }) =>
    backend.volumeProtect(name, copies),
  ),
  VolumePin: memberCall(
    named.extend({ brick: z.number().nullable() }),
    (backend, { name, brick }) => backend.volumePin(name, brick),
  ),
  VolumeDelete: memberCall(
    z.object({ name: text, force: z.boolean(), now: z.boolean() }),
    (backend, { name, force, now }) => backend.volumeDelete(name, force, now),
  ),
  VolumeUndelete: memberCall(
    z.object({ name: text, as: z.literal("").or(volumeName) }),
    (backend, { name, as }) => backend.volumeUndelete(name, as),
  ),
  VolumeAllow: memberCall(
    z.object({ name: volumeName, initiator: initiatorName, lun: lun.or(z.literal(-1)) }),
    (backend, { name, initiator, lun }) => backend.volumeAllow(name, initiator, lun),
  ),
  VolumeDeny: memberCall(
    z.object({ name: volumeName, initiator: initiatorName }),
    (backend, { name, initiator }) => backend.volumeDeny(name, initiator),
  ),
  VolumeOpen: memberCall(
    z.object({ name: volumeName, open: z.boolean() }),
    (backend, { name, open }) => backend.volumeOpen(name, open),
  ),
  VolumeLoopback: memberCall(named, (backend, { name }) => backend.volumeLoopback(name)),
  InitiatorList: memberCall(nothing, (backend) => backend.initiatorList()),
  InitiatorShow: memberCall(z.object({ name: initiatorName }), (backend, { name }) =>
    backend.initiatorShow(name),
  ),
  InitiatorSet: memberCall(
    z.object({ name: initiatorName, chap: chap.nullable(), replace: z.boolean() }),
    (backend, { name, chap, replace }) => backend.initiatorSet(name, chap, replace),
  ),
  InitiatorRemove: memberCall(z.object({ name: initiatorName }), (backend, { name }) =>
    backend.initiatorRemove(name),
  ),
  DiscoveryChap: memberCall(z.object({ chap: chap.nullable() }), (backend, { chap }) =>
    backend.discoveryChap(chap),
  ),
  ...snapshotCalls,
  ...backupCalls,
  Token: memberCall(
    z.object({ validMs: z.int().min(1000).max(tokenValidMsMax) }),
    (backend, { validMs }, random) => makeJoinToken(backend, validMs, random),
  ),
} as const satisfies Record<string, MemberCall>;

export type MemberCallName = keyof typeof memberCalls;

const hiddenFields: ReadonlySet<unknown> = new Set([
  "sealed",
  "fingerprint",
  "secretAccessKey",
  "identity",
]);

export async function callBackend(
  backend: AdminBackend,
  name: string,
  request: unknown,
  random: RandomBytes,
): Promise<AdminReply<unknown>> {
  const asked = Object.hasOwn(memberCalls, name) ? memberCalls[name as MemberCallName] : undefined;
  if (asked === undefined) {
    const message = `this brick does not know ${name}: it may run an older build than you`;
    return { ok: false, fault: invalid(message) };
  }
  const checked = asked.input.safeParse(request);
  if (!checked.success) {
    return { ok: false, fault: invalid(wrongValuesText(checked.error, request, hiddenFields)) };
  }
  const act = () => asked.act(backend, checked.data as never, random);
  return isChange(name) ? changeOnce(backend, name, act) : act();
}
