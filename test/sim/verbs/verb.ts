import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { AdminFaultCode, AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import type { SimClusterOptions } from "../sim-cluster.ts";
import type { VerbScene } from "./verb-scene.ts";

/**
 * How far a command has taken effect once the cluster is quiescent. "begun" is a valid intermediate
 * state: `endisk status` shows it, and repeating the command completes it.
 */
export type Effect = "absent" | "begun" | "whole" | { readonly half: string };

export interface Verb {
  readonly name: string;
  readonly cluster?: SimClusterOptions;
  /** Prepares the cluster before the command. */
  prepare?(scene: VerbScene): Promise<void>;
  ask(scene: VerbScene, api: Api): Promise<AdminReply<unknown>>;
  /** How to repeat the command after a power cut, if that differs from `ask`. */
  askAgain?(scene: VerbScene, api: Api): Promise<AdminReply<unknown>>;
  effect(scene: VerbScene): Effect;
  /** The error code that is acceptable when the command is repeated after it has completed. */
  readonly refusedWhenDone?: AdminFaultCode;
  /** The code of a problem that the status rightly shows afterwards. */
  readonly problemLeft?: string;
  /** Whether the command is still running in the background after its reply. */
  isInFlight?(scene: VerbScene): boolean;
  /** What the command does to the data of the second volume, `spareName`. The default is "kept". */
  spareData?(effect: Effect): "kept" | "erased" | "gone";
}

export const spareName = "disk1";
export const extraBytes = 64 * MiB;

/** Defines the test of a command that makes a single change to the cluster state. */
export function change(
  name: string,
  parts: Omit<Verb, "name" | "effect"> & { isDone: (state: ClusterState) => boolean },
): Verb {
  const { isDone, ...rest } = parts;
  return { name, ...rest, effect: ({ state }) => (isDone(state) ? "whole" : "absent") };
}

/** Checks that every portal offers the volume with this size, or that none does if it is 0. */
export function offered(scene: VerbScene, name: string, sizeBytes: number): Effect {
  for (const brick of scene.cluster.bricks) {
    const found = scene.cluster.volumeAt(brick, name)?.info.sizeBytes ?? 0;
    if (found !== sizeBytes) return { half: `brick ${brick} offers ${found} bytes of ${name}` };
  }
  return sizeBytes === 0 ? "absent" : "whole";
}

/** Creates the second volume, `spareName`, and writes data to it. */
export const withSpare = (encrypt: boolean) => async (scene: VerbScene) => {
  await scene.order((api) =>
    api("POST /v1/volumes", { name: spareName, sizeBytes: extraBytes, copies: 2, encrypt }),
  );
  await scene.calm();
  await scene.load.fill(scene.gateway, spareName);
};
