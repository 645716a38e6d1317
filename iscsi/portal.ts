import { realClock } from "../brick/platform/linux/platform-io.ts";
import type { Log } from "../brick/platform/log-levels.ts";
import { pauseFor } from "../brick/platform/pause.ts";
import type { Clock } from "../brick/platform/platform.ts";
import type { Trace } from "../brick/platform/traces.ts";
import { isLoopbackAddress, plainAddress } from "../brick/rpc/ip-address.ts";
import type { Holds } from "../brick/volume/holds.ts";
import type { VolumeDirectory } from "../brick/volume/volume.ts";
import { checkIdle } from "./connection.ts";
import { beginDrain, checkDrain } from "./drain.ts";
import { followAuthority } from "./follow-authority.ts";
import type { Authority } from "./login/authority.ts";
import type { ConnectionLimits } from "./session/connection-limits.ts";
import { endSession, makePortalGroup } from "./session/portal-group.ts";
import type { PortalGroup, Session, TargetMetrics } from "./session/session-state.ts";
import { listenTarget, realSecretBytes, type TargetListener } from "./target-io.ts";
import { idleCheckMs } from "./wire/limits.ts";

/**
 * The iSCSI target lets hosts use volumes with their standard initiators. Each brick runs one
 * portal: target-io.ts owns the sockets, wire/ parses PDUs, login/ authenticates and negotiates,
 * session/ orders commands and transfers data, and scsi/ runs the commands on a volume.
 */

const dismissMs = 500;

export interface PortalOptions {
  /** "HOST:PORT" to listen on; port 0 picks a free port. */
  listen: string;
  /** The address that discovery reports when the directory knows no portals. */
  announce: string;
  /** Portal group tag: the brick's number. */
  tag: number;
  directory: VolumeDirectory;
  /** Which initiators may use which volumes, and how they must authenticate. */
  authority: Authority;
  /** Makes sessions known to the cluster. */
  holds?: Holds;
  connectionLimits?: ConnectionLimits;
  /** Memory for the running commands of all sessions. By default only each session is limited. */
  commandDataBytes?: number;
  log: Log;
  trace?: Trace;
  metrics?: TargetMetrics;
  /** Random bytes for CHAP challenges; the operating system's by default. */
  secretBytes?: (lengthBytes: number) => Buffer;
  clock?: Clock;
  onNameShared?: PortalGroup["onNameShared"];
}

export interface Portal {
  /** The listening address, "HOST:PORT". */
  readonly address: string;
  /** Refuses new logins and asks initiators to log out; ends remaining sessions later. */
  drain(): void;
  /** Like `drain`, but ends the sessions after half a second. Resolves when none is left. */
  dismissHosts(): Promise<void>;
  /** Ends every session and resolves when the last task has finished. */
  close(): Promise<void>;
  sessions(): SessionSummary[];
  /** Initiator ports that use the volume at this portal, through any target. */
  usersOf(uuid: string): string[];
  hosts(): ConnectedHost[];
}

/** An initiator that has logged in. */
export interface ConnectedHost {
  readonly name: string;
  /** InitiatorAlias; empty if none was sent. */
  readonly alias: string;
  /** The host runs on this machine: it connects from loopback, or from the address it calls. */
  readonly isLocal: boolean;
  /** The uuids of the volumes that the host's session can access. */
  readonly volumes: string[];
}

export interface SessionSummary {
  initiatorName: string;
  targetName: string;
  remote: string;
  tsih: number;
  discovery: boolean;
  tasks: number;
}

/** Opens an iSCSI portal over the volumes of a directory. */
export async function startPortal(options: PortalOptions): Promise<Portal> {
  const clock = options.clock ?? realClock;
  const portalGroup = makePortalGroup({
    directory: options.directory,
    authority: options.authority,
    holds: options.holds,
    ...(options.connectionLimits !== undefined && { connectionLimits: options.connectionLimits }),
    ...(options.onNameShared !== undefined && { onNameShared: options.onNameShared }),
    commandDataBytes: options.commandDataBytes,
    tag: options.tag,
    announce: options.announce,
    clock,
    log: options.log,
    trace: options.trace,
    metrics: options.metrics ?? null,
    secretBytes: options.secretBytes ?? realSecretBytes,
  });
  const listener = await listenTarget(portalGroup, options.listen);
  const following = followAuthority(portalGroup);
  let timer = clock.after(idleCheckMs, check);
  function check(): void {
    const nowMs = clock.nowMs();
    for (const connection of listener.connections) checkIdle(connection, nowMs);
    checkDrain(portalGroup, nowMs);
    timer = clock.after(idleCheckMs, check);
  }
  function drain(): void {
    portalGroup.draining = true;
    beginDrain(portalGroup);
  }
  return {
    address: listener.address,
    drain,
    dismissHosts: async () => {
      drain();
      if ([...portalGroup.sessions.values()].some(isOpen)) await pauseFor(clock, dismissMs);
      checkDrain(portalGroup, Number.POSITIVE_INFINITY);
    },
    close: () => {
      timer.cancel();
      following.stop();
      return close(portalGroup, listener);
    },
    usersOf: (uuid) => {
      const nexuses = portalGroup.units.get(uuid)?.unit.nexuses ?? [];
      return [...nexuses].map(({ id }) => id.initiatorPort);
    },
    hosts: () => [...portalGroup.sessions.values()].filter(isOpen).map(connectedHost),
    sessions: () => [...portalGroup.sessions.values()].filter(({ ended }) => !ended).map(summary),
  };
}

async function close(portalGroup: PortalGroup, listener: TargetListener): Promise<void> {
  portalGroup.draining = true;
  const settled = [...portalGroup.sessions.values()].map((session) => {
    return new Promise<void>((resolve) => {
      session.onSettled.push(resolve);
      endSession(session, "portal closes");
    });
  });
  await Promise.all([listener.close(), ...settled]);
}

function isOpen({ ended, identity }: Session): boolean {
  return !ended && !identity.discovery;
}

function connectedHost({ identity, attachedUnits, connection }: Session): ConnectedHost {
  const volumes = attachedUnits.map(({ unit }) => unit.volume.info.uuid);
  const from = plainAddress(connection.address);
  const isLocal = from === connection.localHost || isLoopbackAddress(from);
  return { name: identity.initiatorName, alias: identity.alias, isLocal, volumes };
}

function summary(session: Session): SessionSummary {
  return {
    initiatorName: session.identity.initiatorName,
    targetName: session.identity.targetName,
    remote: session.connection.remote,
    tsih: session.tsih,
    discovery: session.identity.discovery,
    tasks: session.tasks.size,
  };
}
