import type { DeviceClass } from "../../../brick/cluster/brick-reports.ts";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { Log, LogLevel } from "../../../brick/platform/log-levels.ts";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import type { JoinToken } from "../../../control/api/join-token.ts";
import type { HealthInput } from "../../../control/health/health-input.ts";
import type { Command } from "../../../control/state/commands.ts";
import type { StopDeadline } from "../runtime/stop-deadline-io.ts";
import type { ReverseProxy } from "./proxy-options.ts";
import type { SitePort } from "./site-options.ts";

/** Options of one brick, from the command line or the supervisor. */
export interface BrickOptions {
  dataFolder: string;
  /** The folder that is to contain the index. If absent, the index stays where it is. */
  indexFolder?: string | undefined;
  /** "HOST:PORT" for the other bricks; null takes the one in the brick's identity file. */
  listen: string | null;
  /** "HOST:PORT" for initiators; null takes the one in the identity file. */
  portal: string | null;
  /** The portal "HOST:PORT" in iSCSI discovery. Null uses `portal` if given, else the old value. */
  announce: string | null;
  /**
   * "HOST:PORT" for administration, metrics and health; null takes the one in the identity file.
   */
  api: string | null;
  proxy?: ReverseProxy;
  /** The port for other sites, which is closed if this is absent. */
  site?: SitePort | undefined;
  /** Space offered to the cluster; null keeps the old value, or takes 80 % of the free space. */
  capacityBytes: number | null;
  /** How many new bricks divide that free space among them; by default 1. */
  sharing?: number;
  /** Memory budget of the process. */
  memoryBytes: number;
  /** The failure domain. "" means the brick's machine; null keeps the stored value. */
  domain: string | null;
  /** "auto" detects the class at each start; null keeps the stored choice. */
  deviceClass?: DeviceClass | "auto" | null;
  /** The machine's name; detected if absent. It is not stored, because a disk may be moved. */
  machine?: string;
  /** How a new brick joins its cluster. */
  join: JoinOptions | null;
  /** Current "HOST:PORT" of other bricks; overrides what the cluster state says. */
  peers: readonly string[];
  /** Whether to encrypt traffic between bricks; null leaves it to `encryptsTraffic`. */
  encrypt: boolean | null;
  /** Create a new cluster with this brick. */
  init: boolean;
  /** Make a brick if the folder never had one. */
  bootstrap?: {
    /** The Helm release whose objects say how. */
    readonly kubernetes: string | null;
    /** The label of the Kubernetes node that names its failure domain. */
    readonly domainLabel: string | null;
    readonly witness: boolean;
  };
  /** The file with the master key. If null, the brick generates its own key. */
  masterKeyFile: string | null;
  /** The file with the recovery key. It is read only if the machine lacks the folder's keys. */
  recoveryKeyFile?: string | undefined;
  readonly log: Log;
  /** The least severe level that `log` keeps. `toggleDebug` changes it. */
  readonly logLevel?: { readonly now: LogLevel };
  readonly toggleDebug?: () => void;
}

export interface JoinOptions {
  /** The API address of any brick of the cluster. */
  address: string;
  token: JoinToken | { file: string };
  spare: boolean;
  witness?: true;
}

/** By default, traffic is encrypted unless the brick listens on a loopback address. */
export function encryptsTraffic({ encrypt }: Pick<BrickOptions, "encrypt">, listen: string) {
  return encrypt ?? !isLoopback(parseAddress(listen).host);
}

/** A running brick. */
export interface RunningBrick {
  readonly number: number;
  /** What the brick does now, in one line for `systemctl status`. */
  statusLine(): string;
  /** The cluster state, if this brick is the Raft leader and has a lease; else null. */
  leaderState(): ClusterState | null;
  hasLease(): boolean;
  /** The cluster state, with a new report from each brick that answers. */
  health(): Promise<HealthInput>;
  /** Changes the cluster state. Returns null, or why that was refused. */
  submit(command: Command): Promise<string | null>;
  /** Learns which bricks of the cluster listen at these addresses now. */
  findPeers(addresses: readonly string[]): Promise<void>;
  /** Ends sessions and closes the store, and tells `deadline` what it waits for. */
  stop(deadline: StopDeadline): Promise<void>;
}

/** A start that failed because of the request or the environment; printed without a stack trace. */
export class BrickStartError extends Error {
  override readonly name = "BrickStartError";
  readonly code: BrickStartCode;
  constructor(code: BrickStartCode, message: string) {
    super(message);
    this.code = code;
  }
}

export type BrickStartCode =
  /** The folder has no brick, or its brick conflicts with the given options. */
  | "invalid"
  /** The folder has a brick already, and a new one was asked for. */
  | "exists"
  /** The folder is used by another process. */
  | "in_use"
  /** The cluster cannot be reached now. */
  | "unavailable"
  /** The cluster rejected the join token or the secret. */
  | "refused"
  /** The file system has no space for a new brick. */
  | "no_space";
