import type { UnitChange } from "../../brick/logical-unit/unit-changes.ts";
import type { TraceName } from "../../brick/platform/traces.ts";
import { type AttachedUnit, mayDisturbOthers, queueAttention } from "../scsi/logical-unit.ts";
import { sense } from "../scsi/sense.ts";
import { decodeLun } from "../wire/lun.ts";
import { taskManagementRequest, taskManagementResponse } from "../wire/pdu.ts";
import { serialLess, serialWithin } from "../wire/serial32.ts";
import { abortTasks, dropFence } from "./abort-tasks.ts";
import { countAsReceived } from "./command-order.ts";
import { takeStatSn } from "./outgoing-pdus.ts";
import type { ScsiTask, Session } from "./session-state.ts";

/**
 * Task management (RFC 7143 §11.5, §11.6; RFC 7144 §6). A request is answered when the affected
 * tasks have settled at every portal. Tasks of other initiators are reached through the unit's
 * shared state.
 */

const taskManagementFunction = {
  abortTask: 1,
  abortTaskSet: 2,
  clearAca: 3,
  clearTaskSet: 4,
  logicalUnitReset: 5,
  targetWarmReset: 6,
  targetColdReset: 7,
  taskReassign: 8,
  queryTask: 9,
  queryTaskSet: 10,
  nexusReset: 11,
  queryAsynchronousEvent: 12,
} as const;

const taskManagementAnswer = {
  complete: 0,
  taskUnknown: 1,
  lunUnknown: 2,
  reassignUnsupported: 4,
  unsupported: 5,
  /** RFC 7144 §6.2: the positive response to a query. */
  succeeded: 7,
  rejected: 255,
} as const;

interface Request {
  readonly session: Session;
  /** The addressed logical unit. Null if the function does not address a single unit. */
  readonly at: AttachedUnit | null;
  readonly lun: number | undefined;
  readonly referencedTaskTag: number;
  readonly refCmdSn: number;
  readonly cmdSn: number;
  /** Sends the response, with three optional bytes of additional information (RFC 7144 §6.2). */
  readonly answer: (response: number, information?: number) => void;
}

interface FunctionRow {
  /** Whether the request must name an existing logical unit. */
  readonly ofUnit: boolean;
  /** The lowest iSCSIProtocolLevel that has this function. */
  readonly level: 1 | 2;
  /** Set if the function aborts all initiators' tasks. Later requests wait for its response. */
  readonly fences?: true;
  readonly run: (request: Request, coldReset: () => void) => void;
}

const f = taskManagementFunction;
const a = taskManagementAnswer;

const rows: ReadonlyMap<number, FunctionRow> = new Map<number, FunctionRow>([
  [f.abortTask, { ofUnit: true, level: 1, run: abortTask }],
  [f.abortTaskSet, { ofUnit: true, level: 1, run: abortTaskSet }],
  // NormACA is 0 in INQUIRY data: there is never an ACA condition (SAM-5 §7.3 makes it optional).
  [f.clearAca, { ofUnit: false, level: 1, run: ({ answer }) => answer(a.unsupported) }],
  [f.clearTaskSet, { ofUnit: true, level: 1, fences: true, run: changeUnit("clearTaskSet") }],
  [f.logicalUnitReset, { ofUnit: true, level: 1, fences: true, run: changeUnit("reset") }],
  [
    f.targetWarmReset,
    { ofUnit: false, level: 1, fences: true, run: (request) => resetTarget(request) },
  ],
  [f.targetColdReset, { ofUnit: false, level: 1, fences: true, run: resetTarget }],
  // TASK REASSIGN needs error recovery level 2, which is not supported (§7.2.2).
  [f.taskReassign, { ofUnit: false, level: 1, run: ({ answer }) => answer(a.reassignUnsupported) }],
  [f.queryTask, { ofUnit: true, level: 2, run: queryTask }],
  [f.queryTaskSet, { ofUnit: true, level: 2, run: queryTaskSet }],
  [f.nexusReset, { ofUnit: false, level: 2, run: resetNexus }],
  [f.queryAsynchronousEvent, { ofUnit: true, level: 2, run: queryAsynchronousEvent }],
]);

const traced: readonly (readonly [keyof typeof f, TraceName])[] = [
  ["abortTask", "iscsi.abort"],
  ["abortTaskSet", "iscsi.abort"],
  ["clearTaskSet", "iscsi.abort"],
  ["logicalUnitReset", "iscsi.reset"],
  ["targetWarmReset", "iscsi.reset"],
  ["targetColdReset", "iscsi.reset"],
  ["nexusReset", "iscsi.reset"],
];

/** `coldReset` is called once the answer to TARGET COLD RESET is queued. */
export function manageTasks(session: Session, bhs: Buffer, coldReset: () => void): void {
  // Copied: the request may have to wait, and must not pin the receive buffer.
  const header = Buffer.from(bhs);
  const row = rows.get(taskManagementRequest.fields.function.get(header));
  session.managementRequests += 1;
  if (session.fence !== null) session.fence.push(() => manage(session, header, row, coldReset));
  else manage(session, header, row, coldReset);
}

function manage(
  session: Session,
  bhs: Buffer,
  row: FunctionRow | undefined,
  coldReset: () => void,
): void {
  const fields = taskManagementRequest.fields;
  const tag = fields.initiatorTaskTag.get(bhs);
  const fences = row?.fences === true;
  if (fences) session.fence = [];
  const answer = (response: number, information = 0): void => {
    session.managementRequests -= 1;
    if (session.ended) return;
    session.connection.outbox.queuePdu(taskManagementResponse, {
      initiatorTaskTag: tag,
      response,
      information,
      statSn: takeStatSn(session),
      expCmdSn: session.expCmdSn,
      maxCmdSn: session.maxCmdSn,
    });
    if (fences) dropFence(session);
    session.connection.wake();
  };
  if (row === undefined || row.level > session.parameters.protocolLevel) {
    answer(a.unsupported);
    return;
  }
  const lun = decodeLun(fields.lunHigh.get(bhs), fields.lunLow.get(bhs));
  const at = lun === undefined ? undefined : session.luns.get(lun);
  if (row.ofUnit && at === undefined) {
    answer(a.lunUnknown);
    return;
  }
  const request: Request = {
    session,
    at: at ?? null,
    lun,
    referencedTaskTag: fields.referencedTaskTag.get(bhs),
    refCmdSn: fields.refCmdSn.get(bhs),
    cmdSn: fields.cmdSn.get(bhs),
    answer,
  };
  const [asked, name] = traced.find(([key]) => f[key] === fields.function.get(bhs)) ?? [];
  if (name !== undefined) {
    const volume = at?.unit.volume.info.name;
    session.portalGroup.trace(name, { host: session.identity.initiatorName, volume, asked });
  }
  row.run(request, coldReset);
}

/** An aborted task exists until it has settled, because it may still change the volume. */
function findTask({ session, lun, referencedTaskTag }: Request): ScsiTask | null {
  const task = session.tasks.get(referencedTaskTag);
  return task === undefined || task.lun !== lun ? null : task;
}

/** The session's tasks at one unit or at all units, without those that came after this request. */
function tasksAt(session: Session, at: AttachedUnit | null): ScsiTask[] {
  const tasks = [...session.tasks.values()].filter((task) => task.state !== "fenced");
  return at === null ? tasks : tasks.filter((task) => task.nexus === at.nexus);
}

function abortTask(request: Request): void {
  const { session, refCmdSn, cmdSn, answer } = request;
  const task = findTask(request);
  if (task !== null) {
    abortTasks([task], () => answer(a.complete));
    return;
  }
  // §11.6.1: a missing command with a CmdSN before this request's is treated as received and never
  // runs. Any other unknown task gets "task does not exist".
  const missing =
    serialWithin(refCmdSn, session.expCmdSn, session.maxCmdSn) && serialLess(refCmdSn, cmdSn);
  if (!missing) {
    answer(a.taskUnknown);
    return;
  }
  countAsReceived(session, refCmdSn);
  answer(a.complete);
}

function abortTaskSet({ session, at, answer }: Request): void {
  abortTasks(tasksAt(session, at), () => answer(a.complete));
}

function changeUnit(type: "clearTaskSet" | "reset"): (request: Request) => void {
  return (request) => changeUnits(request, type, [request.at!], () => request.answer(a.complete));
}

/** Warm and cold resets reset every unit of the session. A cold reset also ends the sessions. */
function resetTarget(request: Request, coldReset?: () => void): void {
  const { session, answer } = request;
  changeUnits(request, "reset", [...session.luns.values()], () => {
    answer(a.complete);
    coldReset?.();
  });
}

/**
 * Changes the shared state of units, which aborts tasks at all portals. Calls `settled` when no
 * such task can have an effect any more. If the cluster is unavailable, the request is rejected
 * (§11.6.1), so that the initiator retries.
 */
function changeUnits(
  request: Request,
  type: "clearTaskSet" | "reset",
  units: readonly AttachedUnit[],
  settled: () => void,
): void {
  const { session, at, answer } = request;
  // §4.2.3.3: all tasks that came before the request are affected, also those that have not begun.
  const own = tasksAt(session, at);
  const changes = units.filter(mayDisturbOthers).map(({ unit, nexus }) => {
    const change: UnitChange = { type, nexus: nexus.id };
    return unit.volume.changeUnit(change);
  });
  void Promise.all(changes).then((results) => {
    if (results.every((result) => result.ok)) abortTasks(own, settled);
    else answer(a.rejected);
  });
}

function queryTask(request: Request): void {
  request.answer(findTask(request) === null ? a.complete : a.succeeded);
}

function queryTaskSet({ session, at, answer }: Request): void {
  answer(tasksAt(session, at).length > 0 ? a.succeeded : a.complete);
}

/** I_T NEXUS RESET: each unit acts as if the session were lost (RFC 7144 §6.1, SAM-5 §7.6). */
function resetNexus({ session, answer }: Request): void {
  const released = [...session.luns.values()].map(({ unit, nexus }) => {
    queueAttention(nexus, sense.nexusLost);
    const { reserve6 } = unit.volume.unit().reservations;
    if (reserve6 === null) return { ok: true };
    return unit.volume.changeUnit({ type: "nexusLost", nexus: nexus.id });
  });
  abortTasks(tasksAt(session, null), () => {
    void Promise.all(released).then((results) => {
      answer(results.every(({ ok }) => ok) ? a.complete : a.rejected);
    });
  });
}

/** SAM-5 §7.9: reports the next unit attention, and whether more are queued (UADE depth). */
function queryAsynchronousEvent({ at, answer }: Request): void {
  const [first, second] = at!.nexus.attentions;
  if (first === undefined) {
    answer(a.complete);
    return;
  }
  const depth = second === undefined ? 1 : 2;
  answer(a.succeeded, (depth << 20) | (first.key << 16) | (first.asc << 8) | first.ascq);
}
