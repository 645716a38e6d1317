import type { Samples } from "./prometheus.ts";

/** A target under test: END, or another system to compare it with. */
export interface Target {
  readonly name: string;
  /** One iSCSI URL for each session, or with `cephConfiguration` the name of an RBD image. */
  readonly urls: readonly string[];
  /** The path of ceph.conf. Ceph is reached by its own client library, which is its fastest way. */
  readonly cephConfiguration?: string;
  pids(): number[];
  /** The bricks that serve a volume. Only END has them. */
  gatewayPids?(): number[];
  /** The metrics of each brick. Empty for targets other than END. */
  scrape(): Promise<Samples[]>;
}
