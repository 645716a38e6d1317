import type { Clock } from "../../brick/host/host.ts";
import type { LentMemory } from "../../brick/memory/lent-memory.ts";
import type { NumberMap } from "../../brick/memory/number-map.ts";
import type { Stage, StageTimes } from "../../brick/metrics/stage-times.ts";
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
import type { AuditLog } from "./audit.ts";
import type { ConnectionLimits } from "./connection-limits.ts";

/**
 * The state that the files of the target share: of the portal group, connections, sessions, tasks.
 */

/** Counters of the portal's owner. Calls are cheap and synchronous. */
export interface TargetMetrics {
  /** How long commands take from the socket to the volume, and back into the socket. */
  readonly stages?: StageTimes;
  /** A command was answered. */
  command(
    opcode: number,
    status: number,
    latencyMs: number,
    inBytes: number,
    outBytes: number,
  ): void;
  /** Sessions logged in now. */
  sessions(count: number): void;
  /** A login was refused. `status`: see login-status.ts. */
  loginRefused(status: number): void;
  /** A PDU was rejected, or a connection was closed because of a PDU. */
  protocolError(reason: string): void;
}

/** A login from one address has ended the same initiator's session from another one. */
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
  readonly log: (line: string) => void;
  readonly metrics: TargetMetrics | null;
  readonly authority: Authority;
  readonly connectionLimits: ConnectionLimits;
  /** Logical units that sessions use, by volume uuid. */
  readonly units: Map<string, WatchedUnit>;
  /** By TSIH. A session that has ended stays until its last task has settled. */
  readonly sessions: Map<number, Session>;
  /** By I_T nexus. */
  readonly nexuses: Map<string, Session>;
  /** CHAP challenges sent and not answered, hex: RFC 7143 §9.2.1 forbids answering our own. */
  readonly pendingChallenges: Set<string>;
  readonly throttle: LoginThrottle;
  readonly audit: AuditLog;
  /** Unpredictable random bytes. */
  readonly secretBytes: (lengthBytes: number) => Buffer;
  /** Tells the operator that two hosts seem to have one initiator name. */
  readonly onNameShared: (shared: SharedName) => void;
  /** When that was last called. */
  nameSharedMs: number;
  /** Refuses new logins. */
  draining: boolean;
  /** When sessions that were asked to log out, and have not, are ended. null: none was asked. */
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
  /** The initiator's end, "ADDRESS:PORT". */
  readonly remote: string;
  /** The address in `remote`. */
  readonly address: string;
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
  /** The kind of the oldest response in the outbox, for the metrics. */
  answerStage: Stage;
  /** When that response was queued; 0 if it is not timed. */
  answerSinceMs: number;
  readonly openedMs: number;
  /** When the last PDU was complete: an initiator that sends single bytes counts as silent. */
  lastReceivedMs: number;
  /** When the unanswered ping was sent. */
  pingSentMs: number | null;
  /** Has the socket's driver look at the outbox and at `closing` soon. */
  readonly wake: () => void;
}

export interface Session {
  readonly portalGroup: PortalGroup;
  readonly connection: Connection;
  readonly identity: LoginIdentity;
  readonly tsih: number;
  /** Its initiator has authenticated. */
  readonly proven: boolean;
  readonly parameters: SessionParameters;
  /** Its logical units by LUN; none in a discovery session. */
  readonly luns: Map<number, AttachedUnit>;
  /**
   * The volume that each LUN has been, by WWN. A host that has mounted it goes on writing, so
   * within a session the number never becomes another volume.
   */
  readonly places: Map<number, string>;
  /**
   * The keys of `luns`, ascending. Replaced, not changed: commands keep the list they began with.
   */
  lunList: readonly number[];
  /** The values of `luns`, in the same order. */
  attachedUnits: readonly AttachedUnit[];
  /** What it has asked about its units: it is told when the answer changes. */
  readonly questionsAsked: Set<Question>;
  expCmdSn: number;
  maxCmdSn: number;
  readonly tasks: NumberMap<ScsiTask>;
  immediateTasks: number;
  /** Task management requests that wait for tasks to settle. */
  managementRequests: number;
  /**
   * Requests that came after one that clears task sets, while that is in flight. They may not begin
   * before it is answered: their tasks would be ended with the others, and never answered.
   */
  fence: (() => void)[] | null;
  /** Requests by CmdSN that came early: one before them is missing. */
  readonly held: NumberMap<() => void>;
  /** Tasks that wait for memory, or behind an ORDERED command. In order. */
  readonly waiting: ScsiTask[];
  admittedTasks: number;
  admittedBytes: number;
  orderedAdmitted: boolean;
  lastTransferTag: number;
  text: TextExchange | null;
  /** A Logout Request is being answered: all other PDUs are ignored. */
  loggingOut: boolean;
  /** It was asked to log out, because nothing is left for it here. */
  leaving: boolean;
  ended: boolean;
  /** Called when the session has ended and its last task has settled. */
  readonly onSettled: (() => void)[];
}

export interface R2t {
  tag: number;
  /** The offset up to which it asks for data. */
  endOffset: number;
}

/**
 *     held ──CmdSN──▶ waiting ──admitted──▶ receiving ──data──▶ running ──▶ ended
 *       └─▶ fenced ──▶─┘
 */
export interface ScsiTask extends Omit<ScsiCommand, "unit" | "nexus" | "volumeTask"> {
  readonly session: Session;
  /** Both are null if there is no such logical unit. */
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
  /** Data-Out that the command asks for. No more than `expectedBytes` of it is collected. */
  readonly wantedBytes: number;
  /** The memory that is set aside for it. */
  readonly costBytes: number;
  readonly receivedMs: number;
  dataOut: Buffer[];
  /** The memory of large Data-Out, to be given back. */
  dataOutMemory: LentMemory | null;
  dataOutBytes: number;
  /** The last buffer of `dataOut`, while small pieces are copied into it. */
  gatherBuffer: { readonly buffer: Buffer; length: number } | null;
  /** All Data-Out received, collected or not: the offset at which the next must begin. */
  receivedBytes: number;
  /** More unsolicited Data-Out will come. */
  unsolicited: boolean;
  dataSn: number;
  r2ts: R2t[];
  r2tSn: number;
  r2tOffset: number;
  state: "held" | "fenced" | "waiting" | "receiving" | "running" | "ended";
  /** No answer may be sent. */
  aborted: boolean;
  /** Ended by another initiator with TAS 0: answered only if it was done by then. */
  cleared: boolean;
  /**
   * Ended by another initiator with TAS 1 before it ran: answered TASK ABORTED once its data have
   * come.
   */
  answersAborted: boolean;
  /** Why the command must fail instead of running. */
  failure: Sense | null;
  /** Some of its data had a wrong digest. */
  damaged: boolean;
  /** null until the command runs. */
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
  /** Text of requests with the C bit. */
  parts: Buffer[];
  bytes: number;
  requests: number;
  /** What is left of an answer that did not fit in one PDU; null while requests are gathered. */
  rest: Buffer | null;
}
