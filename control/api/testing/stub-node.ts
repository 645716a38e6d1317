import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { memorySecrets } from "../../../brick/crypt/testing/memory-secrets.ts";
import type { AuditDraft } from "../../audit/audit-repeats.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import type { Command } from "../../state/commands.ts";
import { emptyEventLog } from "../../state/events.ts";
import { TestCluster } from "../../state/testing/test-cluster.ts";

/** A brick for tests of HTTP. Commands change a real cluster state, but no other brick answers. */
export class StubNode {
  readonly cluster = new TestCluster(3);
  readonly submitted: { command: Command; by: string | undefined }[] = [];
  readonly audited: AuditDraft[] = [];
  wallMs = 1_790_000_000_000;
  /** How far the brick's own date is ahead of the cluster's. */
  skewMs = 0;
  hasQuorum = true;
  /** Runs before each command is applied. */
  beforeSubmit = async () => {};
  readonly node: BrickNode;
  #older: ClusterState | null = null;

  constructor(change: Partial<ClusterState> = {}, parts: object = {}) {
    const { cluster } = this;
    cluster.state = { ...cluster.state, ...change };
    const control = {
      state: () => this.#older ?? cluster.state,
      loggedState: () => this.#older ?? cluster.state,
      events: () => emptyEventLog,
      timing: {},
      leader: () => 1,
      peers: () => new Map(),
      members: () => ({ voters: [1] }),
      dateMs: () => this.wallMs,
      leaseValid: () => this.hasQuorum,
      refresh: async () => {
        if (this.hasQuorum) this.#older = null;
        return this.hasQuorum;
      },
      submit: async (command: Command, by?: string) => {
        await this.beforeSubmit();
        this.submitted.push({ command, by });
        return cluster.run(command);
      },
    };
    const calls = { request: async () => null };
    const clock = { nowMs: () => 0, wallMs: () => this.wallMs + this.skewMs };
    const platform = { clock, log: () => {} };
    const store = { superblock: { clusterId: "0123456789abcdef".repeat(2) } };
    const auditLog = { record: async (draft: AuditDraft) => void this.audited.push(draft) };
    const secrets = memorySecrets();
    this.node = {
      number: 1,
      control,
      calls,
      platform,
      store,
      auditLog,
      secrets,
      ...parts,
    } as unknown as BrickNode;
  }

  /** Makes the brick show an older state, until it catches up with the leader. */
  lagAt(older: ClusterState): void {
    this.#older = older;
  }
}
