import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import {
  type ClusterState,
  keptVolumes,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { hasLostMap } from "../../../brick/cluster/losses.ts";
import {
  isSynchronous,
  type MirrorMember,
  type MirrorRecord,
  type MirrorRole,
  memberOf,
  mirrorOf,
  uuidsOf,
  voidBookmark,
} from "../../../brick/cluster/records/mirrors.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { restoreObstacle } from "../backups/restore-commands.ts";
import { type Applied, type CommandFault, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { limits, limitsOfEach } from "../limits/limits.ts";
import { withRollback } from "../snapshots/clone-commands.ts";
import { withoutPendingSnapshots } from "../snapshots/snapshot-commands.ts";
import { snapshotVolumesMax } from "../snapshots/snapshot-schema.ts";
import { wrongVolumeSize } from "../values.ts";
import { keepDeletedMs } from "../volumes/deletion-commands.ts";
import { volumeCommands, withVolume } from "../volumes/volume-commands.ts";
import { offeredVolume, withLastCommonState, withoutUnfinishedCopies } from "./mirror-copies.ts";
import { withAttachments, withMirror, withNewEpoch, withOneHolder } from "./mirror-rules.ts";
import {
  claimedTerm,
  followedMember,
  mirrorName,
  mirrorSettings,
  sessionId,
  wrongSettings,
} from "./mirror-schema.ts";

/**
 * What operators and the other site ask of a mirror. The brick that serves the mirror does the rest
 * with the commands of mirror-session-commands.ts.
 *
 *     primary ──demote, handOver, or a higher term──▶ fenced ──resync, or split brain──▶ secondary
 *        ▲                                              │                                    │
 *        └───────────────────failover───────────────────┴────────────────────────────────────┘
 */

const identity = { id: id128, name: mirrorName, site: id128, settings: mirrorSettings };
const member = z.object({ id: id128, isRemoteSync: z.boolean() });
const membersOf = <Member extends z.ZodType>(one: Member) =>
  z.array(one).min(1).max(snapshotVolumesMax).readonly();

export const mirrorCommands = {
  /** Creates a mirror with this site as its primary, or changes one. */
  setMirror: addingCommand(setMirror, {
    ...identity,
    /** A volume that is in the mirror already keeps its member id. */
    members: membersOf(member.extend({ uuid: id128 })),
    compareAll: z.boolean(),
  }),
  /** Begins a session at the secondary. It creates the record, or follows the primary's changes. */
  followMirror: addingCommand(followMirror, {
    ...identity,
    term: claimedTerm,
    session: sessionId,
    members: membersOf(followedMember.extend({ sizeBytes: counter })),
    /** The volumes that leave as the primary has lost their maps, and an id for their snapshot. */
    loss: z.object({ id: id128, uuids: membersOf(id128) }).optional(),
  }),
  /** Creates a volume at the secondary, as a member of its mirror from the start. */
  createMirrorVolume: addingCommand(createMirrorVolume, {
    mirror: id128,
    session: sessionId,
    member: followedMember,
    volume: z.object(volumeCommands.createVolume.fields).omit({ restore: true, project: true }),
  }),
  /** Gives the serving brick something to carry out. */
  setMirrorTask: plainCommand(setMirrorTask, {
    id: id128,
    task: z.enum(["failover", "forcedFailover", "handOver", "demote", "delete"]),
    /** With `handOver`: the term that the other site knows, so that a late request is refused. */
    term: claimedTerm.optional(),
    mayDisconnect: z.boolean().optional(),
  }),
  /** Records that the other site is no secondary either. */
  noteSplitBrain: plainCommand(noteSplitBrain, {
    id: id128,
    term: claimedTerm,
    /** Whether the other site serves hosts. */
    isServing: z.boolean(),
  }),
  /** Forgets the mirror at this site. Its volumes stay, if they have had a consistent state. */
  deleteMirror: plainCommand(deleteMirror, {
    id: id128,
    /** The primary has asked for it, and so has the data that unfinished copies lack. */
    isReleased: z.literal(true).optional(),
  }),
};
type CommandOf<Type> = CommandIn<typeof mirrorCommands, Type>;
type Identity = Pick<MirrorRecord, keyof typeof identity>;

function setMirror(state: ClusterState, command: CommandOf<"setMirror">): Applied {
  const { id, name, settings, compareAll } = command;
  const before = state.mirrors[id];
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `cannot ${before ? "change" : "create"} mirror ${name}: ${why}`);
  const fault = setFault(state, command);
  if (fault !== null) return refused(fault.code, fault.message);
  const members = command.members.map(({ id, uuid, isRemoteSync }): MirrorMember => {
    const known = before?.members.find((member) => member.uuid === uuid);
    const member = known ?? { id, uuid, isCopied: false, bookmark: voidBookmark };
    return { ...member, isRemoteSync, ...(compareAll && { bookmark: voidBookmark }) };
  });
  const mirror = { ...(before ?? newMirror(command, "primary")), name, settings, members };
  if (!compareAll && isDeepStrictEqual(mirror, before)) {
    return refused("no_change", "it has these settings already");
  }
  const gathered = withOneHolder(state, uuidsOf(mirror));
  if (gathered === null) return refused("stale", "several bricks serve its volumes; try again");
  if (before === undefined) return done(withNewEpoch(gathered, mirror, undefined));
  // Comparing everything would outlast the timeout, and answers would wait for it.
  const staysWhole = !compareAll && members.every(({ isCopied }) => isCopied);
  const isProtected = before.isProtected && staysWhole && isSynchronous(settings.mode);
  const changed = { ...mirror, isProtected, revision: before.revision + 1 };
  // If its brick is gone, the mirror moves to that of a new volume, which counts sessions anew.
  const [from, to] = [holderOf(state, before), holderOf(gathered, changed)];
  const hasMoved = from?.brick !== to?.brick || from?.boot !== to?.boot;
  return done(hasMoved ? withNewEpoch(gathered, changed, to) : withMirror(gathered, changed));
}

/** Returns why the mirror cannot be as the command says, wherever its volumes are served. */
export function setFault(
  state: ClusterState,
  command: CommandOf<"setMirror">,
): CommandFault | null {
  const { id, members, settings } = command;
  const wrongIdentity = identityFault(state, command);
  if (wrongIdentity !== null) return wrongIdentity;
  const { role = "primary", task = null } = state.mirrors[id] ?? {};
  const elsewhere = `this site is ${role}; change it at the primary site`;
  if (role !== "primary") return faultOf("not_now", elsewhere);
  if (task !== null) return faultOf("not_now", "it is being deleted");
  const wrong = wrongSettings(settings);
  if (wrong !== null) return faultOf("bad_value", wrong);
  for (const { uuid } of members) {
    const fault = memberFault(state, uuid, id);
    if (fault !== null) return fault;
    const isTwice = members.filter((member) => member.uuid === uuid).length > 1;
    if (isTwice)
      return faultOf("bad_value", `volume ${volumeByUuid(state, uuid)!.name} is named twice`);
  }
  return null;
}

/** Returns why the volume cannot be in the mirror with this id, or without one, in a new mirror. */
export function memberFault(state: ClusterState, uuid: string, id?: string): CommandFault | null {
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) return faultOf("unknown", `there is no volume ${uuid}`);
  const is = (code: CommandFault["code"], what: string) =>
    faultOf(code, `volume ${volume.name} is ${what}`);
  const other = mirrorOf(state, uuid);
  if (other && other.id !== id) return is("taken", `in mirror ${other.name} already`);
  if (volume.readOnly) return is("bad_value", "read-only; mirror a writable clone of it");
  if (!other && hasLostMap(state, volume))
    return is("bad_value", "without a part of its address map; restore it as a new volume");
  const restoring = restoreObstacle(volume);
  if (restoring !== null) return faultOf("not_now", restoring);
  return state.units[uuid]?.sanitize ? is("not_now", "being sanitized") : null;
}

/** Returns why no mirror can have this id and name with this site. */
export function identityFault(state: ClusterState, wanted: Identity): CommandFault | null {
  const { id, name, site } = wanted;
  if (state.sites[site] === undefined) return faultOf("unknown", "the site is not paired");
  const known = state.mirrors[id];
  if (known !== undefined && known.site !== site) {
    return faultOf("taken", "it goes to another site; delete it, and create a new one");
  }
  const all = Object.values(state.mirrors);
  if (all.some((other) => other.name === name && other.id !== id)) {
    return faultOf("taken", `there is a mirror ${name} already; choose another name`);
  }
  const [mirrorsMax, siteMirrorsMax] = [limits.mirrors.max, limitsOfEach.mirrors.max];
  const siteCount = all.filter((other) => other.site === site).length;
  if (known !== undefined || (all.length < mirrorsMax && siteCount < siteMirrorsMax)) return null;
  return faultOf(
    "limit",
    `the limit is ${mirrorsMax} mirrors, and ${siteMirrorsMax} with one site`,
  );
}

/** Returns why the site may not create these members of a mirror, or grow them to these sizes. */
export function quotaFault(
  state: ClusterState,
  { id, site }: Pick<MirrorRecord, "id" | "site">,
  members: readonly (Pick<MirrorMember, "id" | "nameThere"> & { readonly sizeBytes: number })[],
): CommandFault | null {
  const theirs = keptVolumes(state).filter(({ uuid, createdBySite }) => {
    const mirror = mirrorOf(state, uuid);
    return createdBySite === site || (mirror?.site === site && mirror.role === "secondary");
  });
  let growthBytes = 0;
  for (const member of members) {
    // A copy that the site has once created counts already.
    const offered = offeredVolume(state, site, member.nameThere);
    const volume =
      memberVolume(state, id, member.id) ?? (offered?.createdBySite === site ? offered : undefined);
    growthBytes += Math.max(0, member.sizeBytes - (volume?.sizeBytes ?? 0));
  }
  const totalBytes = theirs.reduce((sum, { sizeBytes }) => sum + sizeBytes, growthBytes);
  const { quotaBytes } = state.sites[site]!;
  if (quotaBytes === 0 || growthBytes === 0 || totalBytes <= quotaBytes) return null;
  const message = `the primary's volumes there would have ${sizeText(totalBytes)}, and its quota is ${sizeText(quotaBytes)}; raise it there with \`endisk site set --quota\``;
  return faultOf("limit", message);
}

export function memberVolume(
  state: ClusterState,
  mirrorId: string,
  memberId: string,
): VolumeRecord | undefined {
  const member = memberOf(state.mirrors[mirrorId], memberId);
  return member && volumeByUuid(state, member.uuid);
}

function faultOf(code: CommandFault["code"], message: string): CommandFault {
  return { code, message };
}

function newMirror({ id, name, site, settings }: Identity, role: MirrorRole): MirrorRecord {
  return {
    ...{ id, name, site, role, settings },
    term: 1,
    isCreator: role === "primary",
    members: [],
    epoch: 0,
    revision: 1,
    isProtected: false,
    isConsistent: true,
    recovery: null,
    snapshot: null,
    syncedMs: 0,
    session: [0, 0],
    task: null,
    isSplitBrain: false,
  };
}

function followMirror(state: ClusterState, command: CommandOf<"followMirror">): Applied {
  const { id, name, settings, session, term } = command;
  const fault = identityFault(state, command) ?? quotaFault(state, command, command.members);
  if (fault !== null) return refuse(state, fault.code, fault.message);
  // A secondary that was deleted and is created anew may belong to either side of the terms.
  const isCreator = term % 2 === 0;
  const before = state.mirrors[id] ?? { ...newMirror(command, "secondary"), isCreator };
  if (before.role !== "secondary" || before.task === "forcedFailover") {
    return refuse(state, "not_now", `mirror ${name} has failed over`);
  }
  if ((session[0] - before.session[0] || session[1] - before.session[1]) <= 0) {
    return refuse(state, "stale", `mirror ${name} has begun a newer session`);
  }
  const wanted = new Map(command.members.map((member) => [member.id, member]));
  const members = before.members
    .filter(({ id }) => wanted.has(id))
    .map(({ projectThere: _old, ...member }) => {
      const { sizeBytes: _size, ...described } = wanted.get(member.id)!;
      return { ...member, ...described };
    });
  const leaving = before.members.filter(({ id }) => !wanted.has(id));
  const changes = { name, settings, session, members, term: Math.max(term, before.term) };
  const mirror = { ...before, ...changes, revision: before.revision + 1 };
  const kept = command.loss ? withLastCommonState(state, before, command.loss) : state;
  if (kept === null) return refuse(state, "stale", `mirror ${name} has changed meanwhile`);
  let after = withRecovered(kept, before, leaving);
  for (const { id, uuid } of members) {
    const [volume, { sizeBytes }] = [volumeByUuid(after, uuid)!, wanted.get(id)!];
    if (sizeBytes > volume.sizeBytes && wrongVolumeSize(sizeBytes) === null) {
      after = withVolume(after, { ...volume, sizeBytes });
    }
  }
  return done(withoutUnfinishedCopies(withMirror(after, mirror), before, 0));
}

/** The secondary, if it is still in this session, and can take this new member. */
export function waitingMirror(
  state: ClusterState,
  command: Pick<CommandOf<"createMirrorVolume">, "mirror" | "session" | "member">,
): MirrorRecord | undefined {
  const mirror = state.mirrors[command.mirror];
  const isDue =
    mirror?.role === "secondary" &&
    isDeepStrictEqual(mirror.session, command.session) &&
    mirror.members.length < snapshotVolumesMax &&
    mirror.members.every(({ id }) => id !== command.member.id);
  return isDue ? mirror : undefined;
}

function createMirrorVolume(
  state: ClusterState,
  command: CommandOf<"createMirrorVolume">,
): Applied {
  const { member, volume } = command;
  const mirror = waitingMirror(state, command);
  if (!mirror) return refuse(state, "stale", `no mirror waits for volume ${volume.name} any more`);
  const fault = quotaFault(state, mirror, [{ id: member.id, sizeBytes: volume.sizeBytes }]);
  if (fault !== null) return refuse(state, fault.code, fault.message);
  const made = volumeCommands.createVolume.apply(state, { type: "createVolume", ...volume });
  if (!made.result.ok) return made;
  const record = { ...made.state.volumes[volume.name]!, createdBySite: mirror.site };
  const created = { ...made.state, volumes: { ...made.state.volumes, [volume.name]: record } };
  const joined = { ...member, uuid: volume.uuid, isCopied: false, bookmark: null };
  const after = { ...mirror, members: [...mirror.members, joined], revision: mirror.revision + 1 };
  return done(withMirror(withOneHolder(created, uuidsOf(after))!, after));
}

function setMirrorTask(state: ClusterState, command: CommandOf<"setMirrorTask">): Applied {
  const { id, task, term = 0, mayDisconnect = false } = command;
  const mirror = state.mirrors[id];
  if (mirror === undefined) return unknownMirror(state, id);
  const { name, role } = mirror;
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `mirror ${name} ${why}`);
  const isAsBefore = task !== "failover" || mirror.mayDisconnect === mayDisconnect;
  if (mirror.task === task && isAsBefore) return refused("no_change", "is doing that already");
  if (mirror.task === "delete") return refused("not_now", "is being deleted");
  const asked = { ...mirror, task, isProtected: false, revision: mirror.revision + 1 };
  if (task === "delete") {
    // The other site would keep its record, and a fenced one would serve its old data again.
    if (mirror.isSplitBrain) return refused("not_now", "has a split brain; demote one site first");
    if (role !== "secondary") return done(withMirror(state, asked));
    const advice = "delete it at the primary site, or use --force";
    return refused("not_now", `is the secondary here; ${advice}`);
  }
  if (task === "failover" || task === "forcedFailover") {
    if (role === "primary") return refused("no_change", "is the primary here already");
    if (mirror.task === "forcedFailover") return refused("no_change", "is failing over already");
    if (role === "fenced" || mirror.members.some(({ isCopied }) => isCopied)) {
      return done(withMirror(state, { ...asked, mayDisconnect }));
    }
    return refused("not_now", "cannot fail over before its first copy is complete");
  }
  if (role === "secondary") {
    const cancels = task === "demote" && mirror.task === "failover";
    if (cancels) return done(withMirror(state, { ...asked, task: null }));
    return refused("no_change", "is the secondary here already");
  }
  if (task === "handOver") {
    if (mirror.task === "demote") return refused("no_change", "is being demoted already");
    if (term < mirror.term) return refused("stale", "has failed over since; try again");
    if (state.sites[mirror.site]?.mayTakeOver === false) {
      return refused("not_now", "may not be taken over; run `endisk mirror demote` there first");
    }
  }
  const beforeHandover = { role, isProtected: mirror.isProtected };
  const fenced = { ...asked, role: "fenced", beforeHandover } as const;
  return done(withNewEpoch(state, fenced, holderOf(state, mirror)));
}

/** There is no witness between the sites, so the lower term yields. Nothing is overwritten. */
function noteSplitBrain(state: ClusterState, command: CommandOf<"noteSplitBrain">): Applied {
  const { id, term, isServing } = command;
  const mirror = state.mirrors[id];
  if (mirror === undefined) return unknownMirror(state, id);
  const noted = { ...mirror, isSplitBrain: true };
  const mayTakeOver = state.sites[mirror.site]?.mayTakeOver !== false;
  if (mirror.role === "primary" && isServing && term > mirror.term && mayTakeOver) {
    const fenced = { ...noted, term, role: "fenced", isProtected: false } as const;
    return done(withNewEpoch(state, fenced, holderOf(state, mirror)));
  }
  // The other site did not wait for the handover, so it may lack writes: an operator must decide.
  const task = mirror.task === "handOver" ? null : mirror.task;
  const after = { ...noted, task, ...(mirror.role === "fenced" && term > mirror.term && { term }) };
  if (mirror.role === "secondary" || isDeepStrictEqual(after, mirror)) {
    return refuse(state, "no_change", `mirror ${mirror.name} needs no change`);
  }
  return done(withMirror(state, after));
}

function deleteMirror(state: ClusterState, { id, isReleased }: CommandOf<"deleteMirror">): Applied {
  const mirror = state.mirrors[id];
  if (mirror === undefined) return unknownMirror(state, id);
  const recovered = withRecovered(state, mirror, mirror.members);
  const after = withMirror(recovered, { ...mirror, snapshot: null, recovery: null });
  const { [id]: _deleted, ...mirrors } = after.mirrors;
  return done(
    withoutUnfinishedCopies({ ...after, mirrors }, mirror, isReleased ? 0 : keepDeletedMs),
  );
}

/**
 * Rolls the members back to the recovery snapshot if a resync has left them inconsistent, and
 * adopted ones to their own data. At a secondary they get new attachments, so that records which
 * are still queued cannot land.
 */
export function withRecovered(
  state: ClusterState,
  { recovery, role }: MirrorRecord,
  members: readonly MirrorMember[],
): ClusterState {
  return members.reduce((before, { uuid, adoption }) => {
    const holder = role === "secondary" ? before.attachments[uuid] : undefined;
    const fenced = holder === undefined ? before : withAttachments(before, [uuid], holder);
    const uncut = withoutPendingSnapshots(fenced, uuid);
    // The recovery snapshot may have an adopted volume from an earlier membership, with older data.
    const past = snapshotById(state, adoption ?? recovery ?? "")?.volumes[uuid];
    return past === undefined ? uncut : withRollback(uncut, volumeByUuid(uncut, uuid)!, past);
  }, state);
}

export function holderOf({ attachments }: ClusterState, { members }: MirrorRecord) {
  return attachments[members[0]?.uuid ?? ""];
}

export function unknownMirror(state: ClusterState, id: string): Applied {
  return refuse(state, "unknown", `there is no mirror ${id}`);
}
