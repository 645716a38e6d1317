import {
  type ClusterState,
  type VolumeRecord,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type Account,
  type Accounts,
  type Role,
  tokenNamed,
} from "../../../brick/cluster/records/accounts.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import type { Deliver } from "../../notify/message.ts";
import type { Command } from "../../state/commands.ts";
import { eventsSince } from "../../state/events.ts";
import { followingObstacle } from "../../state/mirrors/mirror-copies.ts";
import { withoutRepositories } from "../../state/volumes/safeguards.ts";
import type { Volume } from "../resources/cluster-resources.ts";
import { secretInForce } from "../secret-seal.ts";
import type { Attempts } from "./attempts.ts";
import type { ClusterWatch } from "./cluster-watch.ts";
import { asOneChange, type Step } from "./one-change.ts";
import { stateAt } from "./project-view.ts";
import { Refusal, refresh, refusalOf } from "./refusal.ts";
import { type AllStats, type Reports, volumeViews } from "./views.ts";

/** What all requests to one brick share. */
export interface AdminDeps {
  readonly node: BrickNode;
  readonly watch: ClusterWatch;
  readonly attempts: Attempts;
  readonly deliver: Deliver;
  /** Where browsers reach this brick through a reverse proxy. Its path ends in a slash. */
  readonly publicUrl?: URL | undefined;
  /** Returns unpredictable bytes; in the simulator they come from the seed. */
  random(bytes: number): Buffer;
}

export interface Caller {
  readonly role: Role;
  /** The project to which the role is confined. */
  readonly project?: string;
  /** The caller's name for the event log, for example "ada from 10.0.0.5". */
  readonly by: string;
  /** The user or API token; null for a holder of the cluster secret. */
  readonly account: Account | null;
  /** The user and the session's hash; null unless the caller has signed in with a password. */
  readonly session: { readonly user: string; readonly hash: string } | null;
}

export interface Requester {
  /** Null for an anonymous caller, who can use only the routes that require no role. */
  readonly caller: Caller | null;
  /** The address that the request came from. */
  readonly from: string;
  /** Sets or clears the caller's session cookie in the reply. */
  readonly cookie: { set(secret: string): void; clear(): void };
}

/**
 * The cluster as a route sees it during one request. Any brick can manage the whole cluster: it
 * submits changes to the leader, and gathers the other bricks' reports. Methods throw a `Refusal`.
 */
export class Admin {
  readonly node: BrickNode;
  readonly deps: AdminDeps;
  readonly requester: Requester;
  /** The caller's project. It confines `state`, the reports and all commands. */
  readonly project: string | undefined;
  /** The wait of the latest call of `fresh`. It rejects if there is no quorum. */
  lastRead: Promise<void> | undefined;
  /** Whether this brick may not have applied the last change of this request yet. */
  #isBehind = false;
  /** What the route wants to tell the caller beside its reply. */
  readonly warnings: string[] = [];

  constructor(deps: AdminDeps, requester: Requester) {
    this.node = deps.node;
    this.deps = deps;
    this.requester = requester;
    this.project = requester.caller?.project;
  }

  /** This brick's copy of the cluster state. It may be stale; `fresh` returns a current one. */
  get state(): ClusterState {
    return stateAt(this);
  }

  /** The accounts, including uncommitted log entries, so that sign-in works without a quorum. */
  get accounts(): Accounts {
    return this.node.control.loggedState().accounts;
  }

  /** The secret that seals CHAP secrets and the TLS key, and that join tokens come from. */
  get clusterSecret(): Buffer {
    return secretInForce(this.node.secrets, this.state);
  }

  /** The cluster's date, which one brick's wrong clock does not change. */
  wallMs(): number {
    return this.node.control.dateMs();
  }

  /**
   * The maker and the expiry of a credential that the caller makes; 0 means never. What an API
   * token makes expires with that token at the latest.
   */
  madeByCaller(wantedExpiresMs: number): { maker?: Account; expiresMs: number } {
    const maker = this.requester.caller!.account;
    if (maker === null) return { expiresMs: wantedExpiresMs };
    const token = maker.kind === "token" ? tokenNamed(this.accounts, maker.name) : undefined;
    const ends = [wantedExpiresMs, token?.expiresMs ?? 0].filter((expiresMs) => expiresMs !== 0);
    return { maker, expiresMs: ends.length === 0 ? 0 : Math.min(...ends) };
  }

  /** 32 random hex digits. */
  newId(): string {
    return this.deps.random(16).toString("hex");
  }

  /** Returns a state that has every change committed before this call. */
  async fresh(): Promise<ClusterState> {
    this.lastRead = refresh(this.node);
    await this.lastRead;
    this.#isBehind = false;
    return this.state;
  }

  scoped<Request extends object>(request: Request): Request {
    return this.project === undefined ? request : { ...request, scope: this.project };
  }

  /** Commits a change. A change with no effect also succeeds, so that requests are idempotent. */
  async submit(command: Command, by = this.requester.caller?.by): Promise<void> {
    const result = await this.node.control.submit(this.scoped(command), by);
    if (!result.ok && result.fault.code !== "no_change") throw refusalOf(result.fault);
    this.#isBehind = true;
  }

  /** Commits several commands as one change, which takes effect completely or not at all. */
  async submitAll(steps: readonly Step[]): Promise<void> {
    if (steps.length > 1) await this.fresh();
    for (const command of asOneChange(this.node.control.state(), steps, this.project)) {
      await this.submit(command);
    }
  }

  /** Commits a change, waits until this brick has applied it, and returns an empty reply. */
  async change(command: Command, by?: string): Promise<Record<string, never>> {
    await this.submit(command, by);
    await this.node.control.refresh();
    this.#isBehind = false;
    return {};
  }

  /** Runs a change. Its reply gets `warnings`, also if the caller has ended or cut a protection. */
  async withWarnings(act: () => Promise<unknown>): Promise<unknown> {
    const { control } = this.node;
    const { next } = control.events();
    const reply = await act();
    if (this.#isBehind) await control.refresh();
    const warnings = eventsSince(control.events(), next - 1)
      .filter(({ kind }) =>
        ["protection_ended", "retention_shortened", "host_fenced"].includes(kind),
      )
      .filter(({ by }) => by === this.requester.caller?.by)
      .filter(({ project }) => project === (this.project ?? project))
      .map(({ text }) => (this.project === undefined ? text : withoutRepositories(text)))
      .concat(this.warnings);
    return warnings.length === 0 ? reply : { ...(reply as object), warnings };
  }

  /** The median of the bricks' dates, for what cannot be corrected later. `tieMs` breaks a tie. */
  async agreedWallMs(tieMs = this.wallMs()): Promise<number> {
    const dates = [...(await this.stats()).values()].map(({ wallMs }) => wallMs);
    if (dates.length % 2 === 0) dates.push(tieMs);
    return dates.sort((a, b) => a - b)[dates.length >> 1]!;
  }

  /** The current reports of the bricks that answer. */
  stats(): Promise<AllStats> {
    return askAllStats(this.node.calls, () => this.state);
  }

  /** The bricks' reports, plus the hosts' sessions and traffic. */
  async reports(): Promise<Reports> {
    const [stats, activity] = await Promise.all([this.stats(), this.deps.watch.activity()]);
    return { node: this.node, project: this.project, stats, activity };
  }

  /** Finds a volume by its name or uuid in `state`. */
  volume(name: string): VolumeRecord {
    const volume = volumeCalled(this.state, name);
    if (volume === undefined) throw new Refusal("not_found", `there is no volume ${name}`);
    return volume;
  }

  async freshVolume(name: string): Promise<VolumeRecord> {
    await this.fresh();
    return this.volume(name);
  }

  async showVolume(name: string): Promise<Volume> {
    const volume = await this.freshVolume(name);
    return volumeViews(await this.reports(), [volume])[0]!;
  }

  /** Shows a volume that has no data yet. Many creates at once share one round of reports. */
  async showEmptyVolume(name: string): Promise<Volume> {
    const volume = await this.freshVolume(name);
    const reports = { ...(await this.deps.watch.reports()), project: this.project };
    return volumeViews(reports, [volume])[0]!;
  }

  /** Commits a change to the volume `command.name`, and returns the updated volume. */
  async changeVolume(command: Command & { name: string }): Promise<Volume> {
    const why = followingObstacle(
      { ...this.state, sites: this.node.control.state().sites },
      command,
    );
    if (why !== null) throw new Refusal("conflict", why);
    await this.submit(command);
    return this.showVolume(command.name);
  }
}
