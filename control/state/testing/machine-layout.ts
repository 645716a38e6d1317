import { createHash } from "node:crypto";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { MachineFacts } from "../../../brick/cluster/records/machine-record.ts";

/** What a brick reports on a machine with this host name and this kernel boot id. */
export function machineFacts(name: string, kernel = name): MachineFacts {
  return { name, kernel: createHash("md5").update(kernel).digest("hex") };
}

/** Assigns machines and racks to the bricks. Letter n of each string is for the nth brick. */
export function withLayout(state: ClusterState, machines: string, racks = ""): ClusterState {
  const bricks = Object.values(state.bricks).map((brick, at) => {
    const facts = machineFacts(machines[at]!);
    const machine = { ...facts, id: facts.kernel };
    return [brick.number, { ...brick, machine, domain: racks[at]?.trim() ?? "" }];
  });
  return { ...state, bricks: Object.fromEntries(bricks) };
}
