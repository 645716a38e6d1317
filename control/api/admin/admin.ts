import type { Accounts, Role } from "../../../brick/cluster/accounts.ts";
import {
  type ClusterState,
  type VolumeRecord,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import type { Command } from "../../state/commands.ts";
import type { Volume } from "../resources/cluster-resources.ts";
import type { Attempts } from "./attempts.ts";
import type { ClusterWatch } from "./cluster-watch.ts";
import { Refusal, refresh, refusalOf } from "./refusal.ts";
import { type AllStats, type Reports, volumeViews } from "./views.ts";

/** What all requests to one brick share. */
export interface AdminDeps {
  readonly node: BrickNode;
  readonly watch: ClusterWatch;
  readonly attempts: Attempts;
  /** Seals CHAP secrets and the certificate's key. */
  readonly clusterSecret: Buffer;
  /** Returns unpredictable bytes; in the simulator they come from the seed. */
  random(bytes: number): Buffer;
}

export interface Caller {
  readonly role: Role;
  /** For the event log, as "ada from 10.0.0.5". */
  readonly by: string;
  /** The user and the session's hash; null unless the caller has signed in with a password. */
  readonly session: { readonly user: string; readonly hash: string } | null;
}

export interface Requester {
  /** Null for a stranger, who reaches only the routes without a role. */
  readonly caller: Caller | null;
  /** The address that the request came from. */
  readonly from: string;
  /** Changes the caller's session cookie with the reply. */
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

  constructor(deps: AdminDeps, requester: Requester) {
    this.node = deps.node;
    this.deps = deps;
    this.requester = requester;
  }

  /** What this brick has applied so far. `fresh` makes sure that it is not stale. */
  get state(): ClusterState {
    return this.node.control.state();
  }

  /** Works without a quorum, when a restarted brick has applied only a part of its log. */
  get accounts(): Accounts {
    return this.node.control.loggedState().accounts;
  }

  wallMs(): number {
    return this.node.host.clock.wallMs();
  }

  /** 32 random hex digits. */
  newId(): string {
    return this.deps.random(16).toString("hex");
  }

  /** Returns a state that has every change committed before this call. */
  async fresh(): Promise<ClusterState> {
    await refresh(this.node);
    return this.state;
  }

  /** Commits a change. One that changes nothing succeeds, too, so that requests can be repeated. */
  async submit(command: Command, by = this.requester.caller?.by): Promise<void> {
    const result = await this.node.control.submit(command, by);
    if (!result.ok && result.fault.code !== "no_change") throw refusalOf(result.fault);
  }

  /** Commits a change, waits until this brick shows it, and returns an empty reply. */
  async change(command: Command, by?: string): Promise<Record<string, never>> {
    await this.submit(command, by);
    await this.node.control.refresh();
    return {};
  }

  /** The current reports of the bricks that answer. */
  stats(): Promise<AllStats> {
    return askAllStats(this.node.calls, this.state);
  }

  /** The bricks' reports, plus the hosts' sessions and traffic. */
  async reports(): Promise<Reports> {
    const [stats, activity] = await Promise.all([this.stats(), this.deps.watch.activity()]);
    return { node: this.node, stats, activity };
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

  /** Commits a change, and returns the volume `command.name` as it is then. */
  async changeVolume(command: Command & { name: string }): Promise<Volume> {
    await this.submit(command);
    return this.showVolume(command.name);
  }
}
