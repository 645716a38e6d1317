import type { ChapRecord, RebalanceMode } from "../../brick/cluster/cluster-state.ts";
import type { KeepRule } from "../../brick/cluster/keep-rule.ts";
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
} from "./api.ts";
import type {
  ArchiveSchedule,
  ArchiveSummary,
  BackupSummary,
  NewRepository,
  RepositoryMade,
  RepositorySummary,
  StoreCheck,
} from "./archive-api.ts";
import { askAsMember, type HttpReply, NotMemberError } from "./http-client-io.ts";
import type { MemberCallName } from "./member-calls.ts";
import type {
  FromPast,
  PastChoice,
  PastSummary,
  SnapshotChoice,
  SnapshotScore,
  SnapshotSummary,
} from "./snapshot-api.ts";
import { unreachedText, whyUnreached } from "./unreached.ts";

/** Time limit of a call. */
const callDeadlineMsDefault = 10_000;
/** Calls that take a snapshot, which slow bricks try several times. */
const snapshotDeadlineMs = 40_000;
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
  volumeProtect(name: string, copies: number): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeProtect", { name, copies });
  }
  volumeHome(name: string, brick: number | null): Promise<AdminReply<VolumeSummary>> {
    return this.#call("VolumeHome", { name, brick });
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
    return this.#call("SnapshotCreate", { id, name, volumes }, snapshotDeadlineMs);
  }
  /** `volume`: "" for all. */
  snapshotList(volume: string): Promise<AdminReply<PastSummary>> {
    return this.#call("SnapshotList", { volume });
  }
  snapshotDelete(choice: SnapshotChoice): Promise<AdminReply<SnapshotSummary>> {
    return this.#call("SnapshotDelete", choice);
  }
  snapshotScores(choice: SnapshotChoice): Promise<AdminReply<{ scores: SnapshotScore[] }>> {
    return this.#call("SnapshotScores", choice, wholeDeadlineMs);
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
    return this.#call("VolumeClone", { source, name, from, readOnly }, snapshotDeadlineMs);
  }
  volumeRollback(name: string, to: PastChoice, force: boolean): Promise<AdminReply<FromPast>> {
    return this.#call("VolumeRollback", { name, to, force }, snapshotDeadlineMs);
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
  ): Promise<AdminReply<{ readBytes: number; damaged: ArchiveSummary[] }>> {
    return this.#call("RepositoryVerify", { name, share }, wholeDeadlineMs);
  }
  archiveCreate(
    volumes: readonly string[],
    repository: string,
  ): Promise<AdminReply<{ backups: BackupSummary[] }>> {
    return this.#call("ArchiveCreate", { volumes, repository }, storeDeadlineMs);
  }
  /** `volume`: "" for all. */
  archiveList(
    repository: string,
    volume: string,
  ): Promise<AdminReply<{ archives: ArchiveSummary[] }>> {
    return this.#call("ArchiveList", { repository, volume }, storeDeadlineMs);
  }
  archiveDelete(repository: string, score: string): Promise<AdminReply<ArchiveSummary>> {
    return this.#call("ArchiveDelete", { repository, score }, storeDeadlineMs);
  }
  archiveLock(
    repository: string,
    score: string,
    untilMs: number,
  ): Promise<AdminReply<ArchiveSummary>> {
    return this.#call("ArchiveLock", { repository, score, untilMs }, storeDeadlineMs);
  }
  archiveSchedule(
    volumes: readonly string[],
    repository: string,
    rule: { everyMs: number; keep: KeepRule } | null,
  ): Promise<AdminReply<{ schedules: ArchiveSchedule[] }>> {
    return this.#call("ArchiveSchedule", { volumes, repository, rule });
  }
  archiveRestore(
    repository: string,
    score: string,
    volume: string,
  ): Promise<AdminReply<VolumeSummary>> {
    return this.#call("ArchiveRestore", { repository, score, volume }, storeDeadlineMs);
  }
  backups(): Promise<AdminReply<{ backups: BackupSummary[]; schedules: ArchiveSchedule[] }>> {
    return this.#call("Backups", {});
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
    return this.#ask(method, path, body, ({ status, body: text }) => {
      const value = JSON.parse(text);
      if (status === 200) return { ok: true, value };
      const { code, message } = value.error;
      return { ok: false, fault: { code: codesOfHttp[code] ?? "failed", message } };
    });
  }

  /** `leastMs`: it is waited for as long as this, at least. */
  #call<T>(name: MemberCallName, request: object, leastMs = 0): Promise<AdminReply<T>> {
    const body = JSON.stringify(request);
    const read = (reply: HttpReply): AdminReply<T> => {
      if (reply.status === 200) return JSON.parse(reply.body);
      return unavailable("it has too much to do: try again in a moment");
    };
    return this.#ask("POST", `/member/${name}`, body, read, leastMs);
  }

  /** Asks one brick after the other, until one gives an answer. */
  async #ask<T>(
    method: "GET" | "POST",
    path: string,
    body: string,
    read: (reply: HttpReply) => AdminReply<T>,
    leastMs = 0,
  ): Promise<AdminReply<T>> {
    const { addresses, secret, by = "", deadlineMs = callDeadlineMsDefault } = this.#options;
    const { secretFolder = "" } = this.#options;
    const timeoutMs = Math.max(deadlineMs, leastMs);
    const away: { address: string; why: string }[] = [];
    for (const address of addresses) {
      const asked = { address, clusterSecret: secret, by, method, path, body };
      let reply: AdminReply<T>;
      try {
        reply = read(await askAsMember({ ...asked, timeoutMs }));
      } catch (error) {
        if (isOtherSecret(error)) {
          return refused(`the brick at ${address} refuses ${secretText(secretFolder)}`);
        }
        if (error instanceof NotMemberError) {
          return refused(`what answers at ${address} does not know ${secretText(secretFolder)}`);
        }
        reply = unavailable(whyUnreached(String(error)));
      }
      if (reply.ok || reply.fault.code !== "unavailable") return reply;
      away.push({ address, why: reply.fault.message });
    }
    return unavailable(unreachedText(away));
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

function refused(message: string): { ok: false; fault: { code: "refused"; message: string } } {
  return { ok: false, fault: { code: "refused", message } };
}
