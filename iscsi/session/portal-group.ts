import { NumberMap } from "../../brick/memory/number-map.ts";
import type { Log } from "../../brick/platform/log-levels.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { Trace } from "../../brick/platform/traces.ts";
import { withHostFor } from "../../brick/rpc/address.ts";
import { type Holds, noHolds } from "../../brick/volume/holds.ts";
import { SlowCommands } from "../../brick/volume/slow-commands.ts";
import type { VolumeDirectory } from "../../brick/volume/volume.ts";
import { type Authority, grantIdOf } from "../login/authority.ts";
import type { LoginPolicy, LoginRefusal } from "../login/login.ts";
import type { SessionParameters } from "../login/login-keys.ts";
import type { LoginIdentity } from "../login/login-request.ts";
import { loginStatus } from "../login/login-status.ts";
import { LoginThrottle } from "../login/login-throttle.ts";
import { mayDisturbOthers } from "../scsi/logical-unit.ts";
import { commandWindow } from "../wire/limits.ts";
import { serialAdd } from "../wire/serial32.ts";
import { abortTasks } from "./abort-tasks.ts";
import { sessionRefusal } from "./admission.ts";
import { type ConnectionLimits, connectionLimitsDefault } from "./connection-limits.ts";
import { LoginLog } from "./login-log.ts";
import { attachLuns, detach, isOrphanOf, useOf, volumesOf } from "./session-luns.ts";
import type { Connection, PortalGroup, Session, TargetMetrics } from "./session-state.ts";

/** The sessions of one portal: which logins are admitted, how sessions begin and end. */

const tsihMax = 0xffff;
/** Minimum time between duplicate-name warnings: such hosts evict each other every few seconds. */
export const nameSharedEveryMs = 10 * 60_000;

export interface PortalGroupOptions {
  directory: VolumeDirectory;
  authority: Authority;
  holds?: Holds | undefined;
  connectionLimits?: ConnectionLimits;
  commandDataBytes?: number | undefined;
  tag: number;
  announce: string;
  clock: Clock;
  log: Log;
  trace?: Trace | undefined;
  metrics: TargetMetrics | null;
  secretBytes: (lengthBytes: number) => Buffer;
  onNameShared?: PortalGroup["onNameShared"];
}

export function makePortalGroup(options: PortalGroupOptions): PortalGroup {
  const { clock, log, trace = () => {} } = options;
  return {
    connectionLimits: connectionLimitsDefault,
    onNameShared: () => {},
    ...options,
    holds: options.holds ?? noHolds,
    freeDataBytes: options.commandDataBytes ?? Number.MAX_SAFE_INTEGER,
    trace,
    slow: new SlowCommands({ clock, log, trace }),
    nameSharedMs: Number.NEGATIVE_INFINITY,
    units: new Map(),
    sessions: new Map(),
    nexuses: new Map(),
    pendingChallenges: new Set(),
    throttle: new LoginThrottle(),
    loginLog: new LoginLog(options.log),
    draining: false,
    drainDueMs: null,
    lastTsih: 0,
  };
}

/** Whether the initiator must authenticate now and has not. */
export function mustProve(
  portalGroup: PortalGroup,
  { proven, identity }: Pick<AcceptedLogin, "proven" | "identity">,
): boolean {
  return !proven && portalGroup.authority.proof(identity, identity.targetName).method === "chap";
}

/** Whether the secret that the login has proven is no longer the one that its target asks for. */
export function isProofStale(
  { authority }: PortalGroup,
  { identity, provenGrantId }: Pick<AcceptedLogin, "identity" | "provenGrantId">,
): boolean {
  if (identity.discovery) return false;
  return grantIdOf(authority.proof(identity, identity.targetName)) !== provenGrantId;
}

/** Identifies the I_T nexus (RFC 7143 §4.4.3) within this portal group. */
function nexusKey(identity: LoginIdentity): string {
  return `${identity.targetName}\0${identity.initiatorName}\0${identity.isid}`;
}

/** The policy for a login from `address` that reached this machine at `localHost`. */
export function loginPolicy(
  portalGroup: PortalGroup,
  { address, localHost, isOwner }: Pick<Connection, "address" | "localHost"> & { isOwner: boolean },
): LoginPolicy {
  const { authority, pendingChallenges } = portalGroup;
  return {
    portalGroupTag: portalGroup.tag,
    isOwner,
    challenges: {
      drawBytes: portalGroup.secretBytes,
      isPending: (challenge) => pendingChallenges.has(challenge.toString("hex")),
      addPending: (challenge) => void pendingChallenges.add(challenge.toString("hex")),
      removePending: (challenge) => void pendingChallenges.delete(challenge.toString("hex")),
    },
    isReady: () => authority.isReady(),
    redirect: (initiatorName) => {
      const redirect = authority.redirect(initiatorName);
      return redirect === null ? null : withHostFor(redirect.address, localHost);
    },
    proof: (identity) => authority.proof(identity, identity.discovery ? null : identity.targetName),
    admit: (identity, tsih) => admit(portalGroup, { ...identity, address }, tsih),
  };
}

function admit(
  portalGroup: PortalGroup,
  identity: LoginIdentity & { address: string },
  tsih: number,
): LoginRefusal | null {
  const { targetName, discovery } = identity;
  const refuse = (status: number, reason = `${targetName} does not admit it`) => {
    return { status, reason };
  };
  if (portalGroup.draining)
    return refuse(loginStatus.serviceUnavailable, "the portal is being drained");
  if (tsih !== 0) {
    const status = joinRefusal(portalGroup.sessions.get(tsih), identity);
    if (status !== null) return refuse(status);
  }
  if (discovery) return null;
  const view = portalGroup.authority.target(identity, targetName);
  if (view === "forbidden") return refuse(loginStatus.notAuthorized);
  const [first] = volumesOf(portalGroup, identity).values();
  if (first === undefined) {
    if (view === "absent") return refuse(loginStatus.notFound, `there is no target ${targetName}`);
    if (!isOrphanOf(portalGroup, identity, view)) return refuse(loginStatus.notFound);
    const why = `a forced command has ended its session at ${targetName}, and this may be that session: stop all that used the disk there, and run \`endisk volume forget-host VOLUME ${identity.initiatorName}\``;
    return refuse(loginStatus.removed, why);
  }
  // A session that replaces an older one is always admitted.
  if (portalGroup.nexuses.has(nexusKey(identity))) return null;
  const provenGrantId = grantIdOf(portalGroup.authority.proof(identity, targetName));
  const { sessions, connectionLimits } = portalGroup;
  const host = { ...identity, provenGrantId };
  const full =
    sessionRefusal(sessions.values(), connectionLimits, host, first.info.project) ??
    portalGroup.holds.refusal(useOf(identity, first));
  return full === null ? null : refuse(loginStatus.outOfResources, full);
}

/**
 * Why a login may not join the session of its TSIH, or null (RFC 7143 §6.3.1). A second connection
 * is refused, because MaxConnections is 1. The same CID replaces the old connection (§6.3.4,
 * connection reinstatement). At error recovery level 0 nothing outlives a connection, so the
 * session restarts under its TSIH once the old tasks have finished.
 */
function joinRefusal(session: Session | undefined, identity: LoginIdentity): number | null {
  const isSameNexus =
    session !== undefined &&
    !session.ended &&
    !session.identity.discovery &&
    nexusKey(session.identity) === nexusKey(identity);
  if (!isSameNexus) return loginStatus.sessionUnknown;
  return session.identity.connectionId === identity.connectionId
    ? null
    : loginStatus.tooManyConnections;
}

export interface AcceptedLogin {
  readonly identity: LoginIdentity;
  readonly proven: boolean;
  readonly provenGrantId: number | undefined;
  readonly parameters: SessionParameters;
  readonly initCmdSn: number;
  /** The handle of the session to reinstate, or 0 for a new session. */
  readonly tsih: number;
}

/**
 * Creates the session of an accepted login, once any older session of the nexus has ended and its
 * tasks have finished (session reinstatement, RFC 7143 §6.3.5). Calls `joined(null)` if the
 * initiator has lost access to the target, now has to authenticate, or no TSIH is free.
 */
export function openSession(
  connection: Connection,
  joining: AcceptedLogin,
  joined: (session: Session | null) => void,
): void {
  const { portalGroup } = connection;
  const { identity } = joining;
  // This comes first, or a login with an old secret could end the session of the new grant.
  if (isProofStale(portalGroup, joining)) {
    joined(null);
    return;
  }
  const older = portalGroup.nexuses.get(nexusKey(identity));
  if (older !== undefined && !identity.discovery) {
    // Registered before `endSession`, which calls back immediately if no task is running.
    older.onSettled.push(() => openSession(connection, joining, joined));
    if (!older.ended) noteReplacement(older, connection);
    endSession(older, `reinstated by ${connection.remote}`);
    return;
  }
  if (connection.phase === "ended") return;
  const { discovery } = identity;
  const volumes = discovery ? new Map() : volumesOf(portalGroup, identity);
  // The TSIH that the login names belonged to the older session, and is free now.
  const { tsih: wanted } = joining;
  const tsih = wanted !== 0 && !portalGroup.sessions.has(wanted) ? wanted : freeTsih(portalGroup);
  // Access may have changed since the login began.
  const admitted = discovery || (volumes.size > 0 && !mustProve(portalGroup, joining));
  if (!admitted || tsih === null) {
    joined(null);
    return;
  }
  const session = newSession(connection, joining, tsih);
  attachLuns(session, volumes);
  portalGroup.sessions.set(tsih, session);
  if (!discovery) portalGroup.nexuses.set(nexusKey(identity), session);
  portalGroup.metrics?.sessions(portalGroup.sessions.size);
  joined(session);
}

/** Warns if a login replaces a session from another address: two hosts may share one name. */
function noteReplacement({ identity, connection }: Session, newer: Connection): void {
  const { portalGroup } = newer;
  const nowMs = portalGroup.clock.nowMs();
  if (connection.address === newer.address) return;
  if (nowMs - portalGroup.nameSharedMs < nameSharedEveryMs) return;
  portalGroup.nameSharedMs = nowMs;
  const addresses = { oldAddress: connection.address, newAddress: newer.address };
  portalGroup.onNameShared({ initiator: identity.initiatorName, ...addresses });
}

function newSession(
  connection: Connection,
  { identity, proven, provenGrantId, parameters, initCmdSn }: AcceptedLogin,
  tsih: number,
): Session {
  return {
    portalGroup: connection.portalGroup,
    connection,
    identity,
    tsih,
    proven,
    provenGrantId,
    parameters,
    luns: new Map(),
    places: new Map(),
    lunList: [],
    attachedUnits: [],
    questionsAsked: new Set(),
    expCmdSn: initCmdSn,
    maxCmdSn: serialAdd(initCmdSn, commandWindow - 1),
    tasks: new NumberMap(),
    immediateTasks: 0,
    managementRequests: 0,
    fence: null,
    held: new NumberMap(),
    waiting: [],
    paused: new Map(),
    probeTag: null,
    admittedTasks: 0,
    admittedBytes: 0,
    orderedAdmitted: false,
    soliciting: new Set(),
    dataOutMs: 0,
    lastTransferTag: 0,
    isPingDue: false,
    text: null,
    loggingOut: false,
    leaving: false,
    ended: false,
    end: "lost",
    onSettled: [],
  };
}

function freeTsih(portalGroup: PortalGroup): number | null {
  for (let tried = 0; tried < tsihMax; tried += 1) {
    portalGroup.lastTsih = (portalGroup.lastTsih % tsihMax) + 1;
    if (!portalGroup.sessions.has(portalGroup.lastTsih)) return portalGroup.lastTsih;
  }
  return null;
}

/** Ends a session: its connection closes, its tasks are cancelled, then it is forgotten. */
export function endSession(session: Session, why: string): void {
  if (session.ended) return;
  session.ended = true;
  const { portalGroup, connection, identity } = session;
  connection.phase = "ended";
  connection.closing ??= "now";
  connection.wake();
  if (!identity.discovery) {
    portalGroup.trace("iscsi.ended", {
      host: identity.initiatorName,
      target: identity.targetName,
      why,
    });
    portalGroup.log(
      `iscsi: ${identity.initiatorName} leaves ${identity.targetName}: ${why}`,
      "info",
    );
  }
  session.held.clear();
  session.fence = null;
  abortTasks([...session.tasks.values()], () => forget(session));
}

/** Removes the session. This waits for its last task, so that a reset still finds its tasks. */
function forget(session: Session): void {
  const { portalGroup, identity } = session;
  portalGroup.sessions.delete(session.tsih);
  const key = nexusKey(identity);
  if (portalGroup.nexuses.get(key) === session) portalGroup.nexuses.delete(key);
  for (const lun of session.luns.values()) detach(portalGroup, lun, session.end);
  session.luns.clear();
  portalGroup.metrics?.sessions(portalGroup.sessions.size);
  for (const action of session.onSettled) action();
}

/**
 * TARGET COLD RESET ends the target's sessions, the requester's after its response. All tenants use
 * the cluster-wide target, so sessions that share no unit with the requester go on.
 */
export function coldReset(asking: Session): void {
  const { targetName } = asking.identity;
  const units = new Set(asking.attachedUnits.filter(mayDisturbOthers).map(({ unit }) => unit));
  for (const session of [...asking.portalGroup.sessions.values()]) {
    if (session.identity.targetName !== targetName || session.identity.discovery) continue;
    if (session === asking) session.connection.closing = "afterFlush";
    else if (!session.attachedUnits.some(({ unit }) => units.has(unit))) continue;
    endSession(session, "target cold reset");
  }
}
