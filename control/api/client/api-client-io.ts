import { setTimeout as sleep } from "node:timers/promises";
import type { RebalanceMode } from "../../../brick/cluster/cluster-state.ts";
import type { ChapRecord } from "../../../brick/cluster/initiator-records.ts";
import type { KeepRule } from "../../../brick/cluster/keep-rule.ts";
import type {
  AdminFaultCode,
  AdminReply,
  BrickDetail,
  BrickSummary,
  ClusterStatus,
  DeletedVolumeSummary,
  EventSummary,
  InitiatorSummary,
  VolumeSummary,
} from "../api.ts";
import type {
  BackupSchedule,
  BackupStatusSummary,
  BackupSummary,
  NewRepository,
  RepositoryMade,
  RepositorySummary,
  StoreCheck,
} from "../backup-api.ts";
import type { MemberCallName } from "../member-calls.ts";
import type {
  FromPast,
  PastChoice,
  PastSummary,
  SnapshotChoice,
  SnapshotDigest,
  SnapshotSummary,
} from "../snapshot-api.ts";
import { isChange, uncertainText } from "../uncertain.ts";
import { askAsMember, type HttpReply, NotMemberError, noGreeting } from "./http-client-io.ts";
import { unreachedText, whyUnreached } from "./unreached.ts";

/** Time limit of a call. */
const callDeadlineMsDefault = 10_000;
/** Longer than a brick waits for a new leader, for hosts and for a snapshot together. */
const changeDeadlineMs = 90_000;
/** A brick that takes longer to connect is asked after the others. */
const quickConnectMs = 1000;
const startingAgainMs = 100;
/** Calls for which a brick asks a store on the internet, perhaps often. */
const storeDeadlineMs = 5 * 60_000;
/** Calls that read through a whole repository. */
const wholeDeadlineMs = 14 * 24 * 3_600_000;

interface ApiClientOptions {
  /** "HOST:PORT" of bricks' api ports; the first that answers is used. */
  addresses: readonly string[];
  secret: Buffer;
  /** The folder that the secret is from, for messages. */
  secretFolder?: string;
  deadlineMs?: number;
  /** Who asks, for the event log. */
  by?: string;
  /** Whether to wait for the brick at an address where nothing listens yet; absent: never. */
  isStarting?(address: string): Promise<boolean>;
}

interface Call<T> {
  /** The name of a call of the command line, or the path of a route. */
  readonly name: string;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly body: string;
  /** It must not be sent twice (uncertain.ts). */
  readonly isChange: boolean;
  /** It is waited for as long as this, at least. */
  readonly leastMs: number;
  read(reply: HttpReply): AdminReply<T>;
}

interface Turn {
  readonly address: string;
  readonly isQuick: boolean;
}

/** Administration of a cluster from outside it. */
export class ApiClient {
  readonly #options: ApiClientOptions;

  constructor(options: ApiClientOptions) {
    this.#options = options;
  }

  status(): Promise<AdminReply<ClusterStatus>> {
    return this.#call("Status", {});
  }
  events(since: number): Promise<AdminReply<{ events: EventSummary[] }>> {
    return this.#call("Events", { since });
  }
  async brickList(): Promise<AdminReply<{ bricks: BrickSummary[] }>> {
    return this.#call("BrickList", {});
  }
  brickShow(number: number): Promise<AdminReply<BrickDetail>> {
    return this.#call("BrickShow", { number });
  }
  brickDrain(number: number, cancel = false): Promise<AdminReply<BrickSummary>> {
    return this.#call("BrickDrain", { number, cancel });
  }
  brickUse(number: number): Promise<AdminReply<BrickSummary>> {
    return this.#call("BrickUse", { number });
  }
  rebalance(mode: RebalanceMode): Promise<AdminReply<null>> {
    return this.#call("Rebalance", { mode });
  }
  forceQuorum(lost: readonly number[], acceptLoss: boolean): Promise<AdminReply<null>> {
    return this.#call("ForceQuorum", { lost, acceptLoss }, changeDeadlineMs);
  }
  brickRemove(
    number: number,
    lost: boolean,
    acceptLoss: boolean,
  ): Promise<AdminReply<BrickSummary>> {
    return this.#call("BrickRemove", { number, lost, acceptLoss });
  }
  volumeCreate(
    name: string,
    sizeBytes: number,
    copies: number,
    encrypt = false,
  ): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeCreate", { name, sizeBytes, copies, encrypt });
  }
  volumeList(): Promise<AdminReply<Pick<ClusterStatus, "volumes" | "deleted">>> {
    return this.#call("VolumeList", {});
  }
  volumeShow(name: string): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeShow", { name });
  }
  volumeResize(
    name: string,
    sizeBytes: number,
    shrink: boolean,
    force: boolean,
  ): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeResize", { name, sizeBytes, shrink, force });
  }
  volumeRename(name: string, to: string, force: boolean): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeRename", { name, to, force });
  }
  volumeProtect(name: string, copies: number): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeProtect", { name, copies });
  }
  volumePin(name: string, brick: number | null): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumePin", { name, brick });
  }
  volumeDelete(
    name: string,
    force: boolean,
    now: boolean,
  ): Promise<AdminReply<{ deleted: DeletedVolumeSummary | null }>> {
    return this.#call("VolumeDelete", { name, force, now });
  }
  volumeUndelete(name: string, as: string): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeUndelete", { name, as });
  }
  volumeAllow(name: string, initiator: string, lun: number): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeAllow", { name, initiator, lun });
  }
  volumeDeny(name: string, initiator: string): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeDeny", { name, initiator });
  }
  volumeOpen(name: string, open: boolean): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeOpen", { name, open });
  }
  volumeLoopback(name: string): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeLoopback", { name });
  }
  snapshotCreate(
    id: string,
    name: string,
    volumes: readonly string[],
  ): Promise<AdminReply<SnapshotSummary>> {
    return this.#call("SnapshotCreate", { id, name, volumes });
  }
  /** `volume`: "" for all. */
  snapshotList(volume: string): Promise<AdminReply<PastSummary>> {
    return this.#call("SnapshotList", { volume });
  }
  snapshotDelete(choice: SnapshotChoice): Promise<AdminReply<SnapshotSummary>> {
    return this.#call("SnapshotDelete", choice);
  }
  snapshotDigests(choice: SnapshotChoice): Promise<AdminReply<{ digests: SnapshotDigest[] }>> {
    return this.#call("SnapshotDigests", choice, wholeDeadlineMs);
  }

  snapshotLock(choice: SnapshotChoice, untilMs: number): Promise<AdminReply<SnapshotSummary>> {
    return this.#call("SnapshotLock", { choice, untilMs });
  }
  snapshotSchedule(
    volumes: readonly string[],
    keep: KeepRule | null,
  ): Promise<AdminReply<PastSummary>> {
    return this.#call("SnapshotSchedule", { volumes, keep });
  }
  volumeClone(
    source: string,
    name: string,
    from: PastChoice,
    readOnly: boolean,
  ): Promise<AdminReply<FromPast>> {
    return this.#call("VolumeClone", { source, name, from, readOnly });
  }
  volumeRollback(name: string, to: PastChoice, force: boolean): Promise<AdminReply<FromPast>> {
    return this.#call("VolumeRollback", { name, to, force });
  }
  volumeJournal(
    name: string,
    rule: { windowMs: number; everyMs: number } | null,
  ): Promise<AdminReply<PastSummary>> {
    return this.#call("VolumeJournal", { name, rule });
  }
  repositoryCreate(repository: NewRepository): Promise<AdminReply<RepositoryMade>> {
    return this.#call("RepositoryCreate", repository, storeDeadlineMs);
  }
  repositoryList(): Promise<AdminReply<{ repositories: RepositorySummary[] }>> {
    return this.#call("RepositoryList", {});
  }
  repositoryConfirm(name: string, identity: string): Promise<AdminReply<RepositorySummary>> {
    return this.#call("RepositoryConfirm", { name, identity });
  }
  repositoryTest(name: string): Promise<AdminReply<{ checks: StoreCheck[] }>> {
    return this.#call("RepositoryTest", { name }, storeDeadlineMs);
  }
  repositoryForget(name: string): Promise<AdminReply<RepositorySummary>> {
    return this.#call("RepositoryForget", { name });
  }
  repositoryPrune(name: string): Promise<AdminReply<{ freedBytes: number; laterBytes: number }>> {
    return this.#call("RepositoryPrune", { name }, wholeDeadlineMs);
  }
  repositoryVerify(
    name: string,
    share: number,
  ): Promise<AdminReply<{ readBytes: number; damaged: BackupSummary[] }>> {
    return this.#call("RepositoryVerify", { name, share }, wholeDeadlineMs);
  }
  backupCreate(
    volumes: readonly string[],
    repository: string,
  ): Promise<AdminReply<{ backupStatuses: BackupStatusSummary[] }>> {
    return this.#call("BackupCreate", { volumes, repository }, storeDeadlineMs);
  }
  /** `volume`: "" for all. */
  backupList(
    repository: string,
    volume: string,
  ): Promise<AdminReply<{ backups: BackupSummary[] }>> {
    return this.#call("BackupList", { repository, volume }, storeDeadlineMs);
  }
  backupDelete(repository: string, digest: string): Promise<AdminReply<BackupSummary>> {
    return this.#call("BackupDelete", { repository, digest }, storeDeadlineMs);
  }
  backupLock(
    repository: string,
    digest: string,
    untilMs: number,
  ): Promise<AdminReply<BackupSummary>> {
    return this.#call("BackupLock", { repository, digest, untilMs }, storeDeadlineMs);
  }
  backupSchedule(
    volumes: readonly string[],
    repository: string,
    rule: { everyMs: number; keep: KeepRule } | null,
  ): Promise<AdminReply<{ schedules: BackupSchedule[] }>> {
    return this.#call("BackupSchedule", { volumes, repository, rule });
  }
  backupRestore(
    repository: string,
    digest: string,
    volume: string,
  ): Promise<AdminReply<VolumeSummary>> {
    return this.#call("BackupRestore", { repository, digest, volume }, storeDeadlineMs);
  }
  backupStatuses(): Promise<
    AdminReply<{ backupStatuses: BackupStatusSummary[]; schedules: BackupSchedule[] }>
  > {
    return this.#call("BackupStatuses", {});
  }
  initiatorList(): Promise<AdminReply<{ initiators: InitiatorSummary[] }>> {
    return this.#call("InitiatorList", {});
  }
  initiatorShow(name: string): Promise<AdminReply<InitiatorSummary>> {
    return this.#call("InitiatorShow", { name });
  }
  /** The secrets must be sealed already. */
  initiatorSet(
    name: string,
    chap: ChapRecord | null,
    replace: boolean,
  ): Promise<AdminReply<InitiatorSummary>> {
    return this.#call("InitiatorSet", { name, chap, replace });
  }
  initiatorRemove(name: string): Promise<AdminReply<null>> {
    return this.#call("InitiatorRemove", { name });
  }
  discoveryChap(chap: ChapRecord | null): Promise<AdminReply<null>> {
    return this.#call("DiscoveryChap", { chap });
  }
  token(validMs: number): Promise<AdminReply<{ token: string; validMs: number }>> {
    return this.#call("Token", { validMs });
  }

  /** Calls a route of the HTTP API, as http/routes.ts lists them. */
  async http<T>(method: "GET" | "POST", path: string, input?: object): Promise<AdminReply<T>> {
    const body = input === undefined ? "" : JSON.stringify(input);
    const read = ({ status, body: text }: HttpReply): AdminReply<T> => {
      const value = JSON.parse(text);
      if (status === 200) return { ok: true, value };
      const { code, message } = value.error;
      if (code === "unavailable" && method === "GET") return turnedAway(message);
      return { ok: false, fault: { code: codesOfHttp[code] ?? "failed", message } };
    };
    const isChange = method === "POST";
    return this.#ask({ name: path, method, path, body, isChange, leastMs: 0, read });
  }

  #call<T>(name: MemberCallName, request: object, leastMs = 0): Promise<AdminReply<T>> {
    const read = (reply: HttpReply): AdminReply<T> => {
      if (reply.status === 200) return JSON.parse(reply.body);
      return turnedAway("the brick has too much to do: try again shortly");
    };
    const sent = {
      method: "POST",
      path: `/member/${name}`,
      body: JSON.stringify(request),
    } as const;
    return this.#ask({ name, ...sent, isChange: isChange(name), leastMs, read });
  }

  /** Asks one brick after the other, until one takes the call. */
  async #ask<T>(call: Call<T>): Promise<AdminReply<T>> {
    const { addresses, isStarting } = this.#options;
    const turns = addresses.map((address) => ({ address, isQuick: addresses.length > 1 }));
    const unreached = new Map<string, string>();
    let refusal: AdminReply<T> | null = null;
    for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
      const { address, isQuick } = turn;
      const reply = await this.#askBrick(call, turn);
      if (typeof reply !== "string") {
        if (reply.ok || reply.fault.askAnother !== true) return reply;
        refusal ??= reply;
        continue;
      }
      unreached.set(address, whyUnreached(reply));
      if (isQuick && reply.includes(noGreeting)) turns.push({ address, isQuick: false });
      else if (reply.includes("ECONNREFUSED") && (await isStarting?.(address))) {
        await sleep(startingAgainMs);
        turns.push(turn);
      }
    }
    // What a brick says names the bricks that are missing, so their addresses are left out.
    return (
      refusal ??
      unavailable(unreachedText([...unreached].map(([address, why]) => ({ address, why }))))
    );
  }

  /** A text is the system's error: the brick gave no answer, and another one may be asked. */
  async #askBrick<T>(call: Call<T>, { address, isQuick }: Turn): Promise<AdminReply<T> | string> {
    const { secret, secretFolder = "", by = "" } = this.#options;
    const { method, path, body } = call;
    const usualMs = call.isChange ? changeDeadlineMs : callDeadlineMsDefault;
    const timeoutMs = Math.max(this.#options.deadlineMs ?? usualMs, call.leastMs);
    const connectMs = isQuick ? quickConnectMs : callDeadlineMsDefault;
    let isSent = false;
    const onSend = () => {
      isSent = true;
    };
    try {
      const asked = { address, clusterSecret: secret, by, method, path, body };
      return call.read(await askAsMember({ ...asked, timeoutMs, connectMs, onSend }));
    } catch (error) {
      if (isOtherSecret(error)) {
        return refused(`the brick at ${address} refuses ${secretText(secretFolder)}`);
      }
      if (error instanceof NotMemberError) {
        return refused(`what answers at ${address} does not know ${secretText(secretFolder)}`);
      }
      if (!isSent || !call.isChange) return String(error);
      return unavailable(uncertainText(`${address}: ${whyUnreached(String(error))}`, call.name));
    }
  }
}

/** A folder may be remembered from another cluster that had the address before. */
function secretText(folder: string): string {
  if (folder === "") return "the secret: it belongs to another cluster";
  return `the cluster secret in ${folder}: name the folder of one of its own bricks with --data`;
}

/** RFC 8446 §4.2.11: a wrong key ends the connection with the alert decrypt_error. */
function isOtherSecret(error: unknown): boolean {
  return /alert decrypt error|alert number 51/.test(String(error));
}

/** The HTTP API has more codes than the command line has exit codes for. */
const codesOfHttp: Readonly<Record<string, AdminFaultCode>> = {
  invalid: "invalid",
  sign_in: "refused",
  forbidden: "refused",
  not_found: "not_found",
  exists: "exists",
  conflict: "conflict",
  too_large: "invalid",
  too_many: "unavailable",
  no_space: "no_space",
  unavailable: "unavailable",
  failed: "failed",
};

function unavailable(message: string): {
  ok: false;
  fault: { code: "unavailable"; message: string };
} {
  return { ok: false, fault: { code: "unavailable", message } };
}

function turnedAway(message: string): AdminReply<never> {
  return { ok: false, fault: { code: "unavailable", message, askAnother: true } };
}

function refused(message: string): { ok: false; fault: { code: "refused"; message: string } } {
  return { ok: false, fault: { code: "refused", message } };
}
