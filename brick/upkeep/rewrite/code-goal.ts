import { blake3 } from "../../blake3.ts";
import { Branches } from "../../cluster/branches.ts";
import { type ClusterState, keptVolumes } from "../../cluster/cluster-state.ts";
import { mayBeConverted } from "../../cluster/volume-codes.ts";

/**
 * A primary scans its shard, and counts the data that still need coding. The counts go out of date
 * when an operator changes a volume's code. The *goal* records the settings of all volumes.
 * Primaries use it to decide when to scan again, and status to tell which counts are current.
 */
export interface CodeGoal {
  /** A hash of `forms`. Empty if all branches want plain copies. */
  readonly fingerprint: string;
  /** The copies and the cold form of each branch that may have other than plain copies, as text. */
  readonly forms: ReadonlyMap<number, string>;
  /** When an operator last asked to treat each branch's data as cold, in cluster time. */
  readonly coldAtMs: ReadonlyMap<number, number>;
}

const goals = new WeakMap<ClusterState, CodeGoal>();

export function codeGoal(state: ClusterState): CodeGoal {
  let goal = goals.get(state);
  if (goal !== undefined) return goal;
  const branches = new Branches();
  const forms = new Map<number, string>();
  const coldAtMs = new Map<number, number>();
  for (const volume of keptVolumes(state)) {
    if (!mayBeConverted(volume)) continue;
    for (const { branch } of [volume, ...volume.origins]) {
      const form = branches.coldFormOf(state, branch);
      forms.set(branch, JSON.stringify([branches.copiesOf(state, branch), form]));
      if (form?.coldAtMs !== undefined) coldAtMs.set(branch, form.coldAtMs);
    }
  }
  const hash = blake3(Buffer.from(JSON.stringify([...forms])));
  goal = { fingerprint: forms.size === 0 ? "" : hash.toString("hex", 0, 16), forms, coldAtMs };
  goals.set(state, goal);
  return goal;
}

/**
 * Whether scans that began under `before` must start over. They need not for volumes that were only
 * created or destroyed: where that happens every minute, no scan of a large shard would ever end.
 */
export function outdatesScans(before: ClusterState, after: ClusterState): boolean {
  const [old, next] = [codeGoal(before), codeGoal(after)];
  if (old.forms.size === 0 || next.forms.size === 0) return old.forms.size !== next.forms.size;
  const branches = new Branches();
  return [...old.forms.keys(), ...next.forms.keys()].some((branch) => {
    if (old.forms.get(branch) === next.forms.get(branch)) return false;
    const isNew = branch >= before.branchNext;
    return isNew ? next.coldAtMs.has(branch) : branches.coldFormOf(after, branch) !== null;
  });
}
