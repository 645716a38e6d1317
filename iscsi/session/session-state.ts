import type { LentMemory } from "../../brick/memory/lent-memory.ts";
import type { NumberMap } from "../../brick/memory/number-map.ts";
import type { Stage, StageTimes } from "../../brick/metrics/stage-times.ts";
import type { Log } from "../../brick/platform/log-levels.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { Trace } from "../../brick/platform/traces.ts";
import type { Holds, SessionEnd } from "../../brick/volume/holds.ts";
import type { SlowCommands } from "../../brick/volume/slow-commands.ts";
import type { HostConnection, VolumeDirectory, VolumeTask } from "../../brick/volume/volume.ts";
import type { Authority } from "../login/authority.ts";
import type { Login } from "../login/login.ts";
import type { SessionParameters } from "../login/login-keys.ts";
import type { LoginIdentity } from "../login/login-request.ts";
import type { LoginThrottle } from "../login/login-throttle.ts";
import type { CommandRow, ScsiCommand } from "../scsi/command.ts";
import type { AttachedUnit, LogicalUnit, Nexus } from "../scsi/logical-unit.ts";
import type { Question, Sense } from "../scsi/sense.ts";
import type { Outbox } from "../wire/outbox.ts";
import type { PduStream } from "../wire/pdu-stream.ts";
import type { ConnectionLimits } from "./connection-limits.ts";
import type { LoginLog } from "./login-log.ts";

/** The state types of the target: portal group, connection, session and task. */

/** Metrics hooks supplied by the portal's owner. Calls are cheap and synchronous. */
export interface TargetMetrics {
  /** How long commands take from the socket to the volume, and back into the socket. */
  readonly stages?: StageTimes;
  /** Called for each command that is answered. */
  command(
    opcode: number,
    status: number,
    latencyMs: number,
    inBytes: number,
    outBytes: number,
  ): void;
  /** Reports the current number of sessions. */
  sessions(count: number): void;
  /** A login was refused. `status`: see login-status.ts. */
  loginRefused(status: number): void;
  /** A PDU was rejected, or a connection was closed because of a PDU. */
  protocolError(reason: string): void;
}

/** A login has replaced a session with the same initiator name from a different address. */
export interface SharedName {
  readonly initiator: string;
  /** IP addresses, without ports. */
  readonly oldAddress: string;
  readonly newAddress: string;
}

/** A logical unit, and its subscription to changes that were made through any portal. */
export interface WatchedUnit {
  readonly unit: LogicalUnit;
  readonly watch: { stop(): void };
}

/** One portal of the target with its sessions. Each brick is a portal group of one portal. */
export interface PortalGroup {
  readonly directory: VolumeDirectory;
  readonly tag: number;
  readonly announce: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly trace: Trace;
  readonly slow: SlowCommands;
  readonly metrics: TargetMetrics | null;
  readonly authority: Authority;
  readonly holds: Holds;
  readonly connectionLimits: ConnectionLimits;
  /** The memory that is left for commands' data. The sessions' least shares can overdraw it. */
  freeDataBytes: number;
  /** Logical units that sessions use, by volume uuid. */
  readonly units: Map<string, WatchedUnit>;
  /** The sessions by TSIH (session handle). An ended one stays until its last task finishes. */
  readonly sessions: Map<number, Session>;
  /** The same sessions, keyed by I_T nexus. */
  readonly nexuses: Map<string, Session>;
  /** CHAP challenges sent and not answered, hex: RFC 7143 §9.2.1 forbids answering our own. */
  readonly pendingChallenges: Set<string>;
  readonly throttle: LoginThrottle;
  readonly loginLog: LoginLog;
  /** Returns unpredictable random bytes, for CHAP challenges. */
  readonly secretBytes: (lengthBytes: number) => Buffer;
  /** Warns the operator that two hosts seem to share an initiator name. */
  readonly onNameShared: (shared: SharedName) => void;
  /** When `onNameShared` was last called. */
  nameSharedMs: number;
  /** True while new logins are refused. */
  draining: boolean;
  /** The deadline for sessions to log out of a draining portal. Null if it is not draining. */
  drainDueMs: number | null;
  lastTsih: number;
}

/**
 *     login ──first request, or proof sent──▶ verifying ──rules current, or verified──▶ login
 *     login ──accepted──▶ joining ──older session settled──▶ full ──▶ ended
 *
 * Any of them may become `ended`.
 */
export interface Connection extends HostConnection {
  readonly portalGroup: PortalGroup;
  /** The initiator's endpoint, "ADDRESS:PORT". */
  readonly remote: string;
  /** The address in `remote`. */
  readonly address: string;
  /** Its groups for eviction (brick/rpc/eviction.ts). */
  readonly groups: readonly string[];
  /** The address of this machine that the initiator connected to. */
  readonly localHost: string;
  readonly stream: PduStream;
  readonly outbox: Outbox;
  phase: "login" | "verifying" | "joining" | "full" | "ended";
  login: Login | null;
  session: Session | null;
  statSn: number;
  /** When the socket is to be closed: after the outbox has been sent, or at once. */
  closing: "afterFlush" | "now" | null;
  /** Bytes that were written to the socket and are still in its queue. */
  unsentBytes: number;
  /** The latency metric under which the oldest response in the outbox is recorded. */
  answerStage: Stage;
  /** When the oldest response in the outbox was queued; 0 if it is not timed. */
  answerSinceMs: number;
  readonly openedMs: number;
  /** When the last complete PDU arrived. An initiator that trickles bytes counts as idle. */
  lastReceivedMs: number;
  /** When the unanswered ping was sent. */
  pingSentMs: number | null;
  /** Schedules the socket's driver to flush the outbox and check `closing`. */
  readonly wake: () => void;
}

export interface Session {
  readonly portalGroup: PortalGroup;
  readonly connection: Connection;
  readonly identity: LoginIdentity;
  readonly tsih: number;
  /** True if the initiator has authenticated. */
  readonly proven: boolean;
  /** The grant with whose own secret it has authenticated, if any. */
  readonly provenGrantId: number | undefined;
  readonly parameters: SessionParameters;
  /** The logical units by LUN; empty in a discovery session. */
  readonly luns: Map<number, AttachedUnit>;
  /**
   * The WWN of the volume first mapped to each LUN. A host keeps writing to a LUN that it has
   * mounted, so a LUN is never remapped to another volume within a session.
   */
  readonly places: Map<number, string>;
  /** The keys of `luns`, ascending. Never mutated, so that commands keep a consistent list. */
  lunList: readonly number[];
  /** The values of `luns`, in the same order. */
  attachedUnits: readonly AttachedUnit[];
  /** The state that the session has queried. It gets a unit attention when that changes. */
  readonly questionsAsked: Set<Question>;
  expCmdSn: number;
  maxCmdSn: number;
  readonly tasks: NumberMap<ScsiTask>;
  immediateTasks: number;
  /** The number of task management requests that wait for aborted tasks to finish. */
  managementRequests: number;
  /**
   * Requests queued after a task management request that clears task sets; null if none is in
   * flight. They must wait for its response, or their tasks would be aborted too and never
   * answered.
   */
  fence: (() => void)[] | null;
  /** Requests that arrived out of order and wait for a missing CmdSN, by CmdSN. */
  readonly held: NumberMap<() => void>;
  /** Tasks that wait for memory or for an ORDERED command, in order. */
  readonly waiting: ScsiTask[];
  /** Writes that take turns to be asked for their data, oldest first (data-turns.ts). */
  readonly soliciting: Set<ScsiTask>;
  /** When Data-Out last arrived for a task of `soliciting`, or that ceased to be empty. */
  dataOutMs: number;
  /** Tasks that have their data and may not run yet, in order, with the time since when. */
  readonly paused: Map<ScsiTask, number>;
  /** The transfer tag of the ping that was sent after a long silence, until it is answered. */
  probeTag: number | null;
  admittedTasks: number;
  admittedBytes: number;
  orderedAdmitted: boolean;
  lastTransferTag: number;
  /** True while a timer runs that will send the ping for deferred tasks. */
  isPingDue: boolean;
  text: TextExchange | null;
  /** A Logout Request is being answered: all other PDUs are ignored. */
  loggingOut: boolean;
  /** True once the session has been asked to log out because it has no volume left. */
  leaving: boolean;
  ended: boolean;
  /** How the session has ended, or would end now. */
  end: SessionEnd;
  /** Callbacks to run once the session has ended and its last task has finished. */
  readonly onSettled: (() => void)[];
}

export interface R2t {
  tag: number;
  /** The end of the data range that this R2T requests. */
  endOffset: number;
}

/**
 *     held ──CmdSN──▶ waiting ──admitted──▶ receiving ──data──▶ running ──▶ ended
 *       └─▶ fenced ──▶─┘                        └─◀─ deferred ◀─┘
 */
export interface ScsiTask extends Omit<ScsiCommand, "unit" | "nexus" | "volumeTask"> {
  readonly session: Session;
  /** The addressed logical unit. It and `nexus` are null if the LUN has no unit. */
  readonly unit: LogicalUnit | null;
  readonly nexus: Nexus | null;
  readonly row: CommandRow | null | undefined;
  readonly tag: number;
  /** The LUN field as two words, and the number decoded from it. */
  readonly lunHigh: number;
  readonly lunLow: number;
  readonly lun: number | undefined;
  readonly immediate: boolean;
  readonly attribute: number;
  readonly reads: boolean;
  readonly writes: boolean;
  readonly cmdSn: number;
  /** The initiator's Expected Data Transfer Length. */
  readonly expectedBytes: number;
  /** The Data-Out length that the CDB implies. At most `expectedBytes` of it is collected. */
  readonly wantedBytes: number;
  /** The memory reserved for the task. */
  readonly costBytes: number;
  readonly receivedMs: number;
  dataOut: Buffer[];
  /** The memory that holds large Data-Out, which must be released. */
  dataOutMemory: LentMemory | null;
  dataOutBytes: number;
  /** The last buffer of `dataOut`, while small pieces are copied into it. */
  gatherBuffer: { readonly buffer: Buffer; length: number } | null;
  /** Bytes of Data-Out received, even if discarded. The next PDU must start at this offset. */
  receivedBytes: number;
  /** True while more unsolicited Data-Out is expected. */
  unsolicited: boolean;
  dataSn: number;
  r2ts: R2t[];
  r2tSn: number;
  r2tOffset: number;
  state: "held" | "fenced" | "waiting" | "receiving" | "running" | "deferred" | "ended";
  /** The session's latest transfer tag when the task was deferred. */
  deferredAtTag: number;
  /** True if the task was aborted and gets no response. */
  aborted: boolean;
  /** Aborted by another initiator with TAS off: answered only if it completes anyway. */
  cleared: boolean;
  /** If set, the task never runs, and gets this status once its requested data have arrived. */
  earlyStatus: number | null;
  /** Why the command must fail instead of running. */
  failure: Sense | null;
  /** True if a Data-Out PDU had a wrong digest. */
  damaged: boolean;
  /** The command's operation on the volume. Null until the command runs. */
  volumeTask: VolumeTask | null;
  onSettled: (() => void)[] | null;
}

export const taskAttribute = { untagged: 0, simple: 1, ordered: 2, headOfQueue: 3 } as const;

/**
 * Text requests of the full feature phase (RFC 7143 §11.10, §11.11). One exchange at a time: a
 * request without a transfer tag begins one and drops the one before.
 *
 *     request, C ──▶ gathering ──request──▶ answer, C ──▶ answering ──empty request──▶ answer
 *     request ─────────────────────────────▶ answer
 */
export interface TextExchange {
  /** The transfer tag that the initiator's next request must carry. */
  tag: number;
  /** The text collected so far from requests with the C (continue) bit. */
  parts: Buffer[];
  bytes: number;
  requests: number;
  /** What is left of an answer that did not fit in one PDU; null while requests are gathered. */
  rest: Buffer | null;
}
