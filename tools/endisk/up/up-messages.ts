import type { MemoryRuntime } from "../../../brick/memory/memory-budget.ts";
import type { SupervisedBrick } from "./supervisor-io.ts";

/**
 * `endisk up` is two processes. The supervisor keeps the bricks running. The starter parses the
 * options, creates any missing bricks and volumes, and exits once the cluster is ready, which frees
 * the 50 MiB that its code takes.
 */

/** What the supervisor needs before it starts a brick. */
export interface Begin {
  readonly restart: boolean;
  /** Memory settings of each brick's process. */
  readonly runtime: MemoryRuntime;
}

/** Messages from the setup process (the starter) to the supervisor. */
export type ToSupervisor =
  /** Lock this file, and so the cluster's folder, while the supervisor runs. */
  | { readonly is: "take"; readonly pidFile: string }
  | ({ readonly is: "begin" } & Begin)
  | { readonly is: "start"; readonly brick: SupervisedBrick }
  /** Stop this brick and do not start it again. */
  | { readonly is: "drop"; readonly number: number };

/** Messages from the supervisor to the setup process (the starter). */
export type ToStarter =
  | { readonly is: "taken"; readonly fault: TakeFault | null }
  /** This brick has died. If it `isGone`, it will not be restarted. */
  | { readonly is: "died"; readonly number: number; readonly isGone: boolean };

/** Why the folder could not be locked: a serialized BrickStartError or system error. */
export interface TakeFault {
  readonly name: string;
  readonly message: string;
  readonly code: string | undefined;
  readonly syscall: string | undefined;
  readonly path: string | undefined;
}
