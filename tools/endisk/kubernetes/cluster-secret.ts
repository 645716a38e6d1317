import type { AdminReply } from "../../../control/api/api.ts";
import { readSecret } from "../../../control/api/api-secret-io.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { apiClient } from "../../../control/api/client/api-client-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import type { BrickOptions } from "../command-line/brick-options.ts";
import type { StoredData } from "./stored-data-io.ts";

/** The Kubernetes Secret by which new bricks find their cluster. */

/** The objects of `--kubernetes NAME`. The chart uses the same names. */
export function namesOf(name: string) {
  return {
    brickList: `${name}-bricks`,
    guard: `${name}-guard`,
    clusterSecret: `${name}-cluster`,
    credentials: `${name}-credentials`,
  };
}

/** The Secret's content, for the cluster of the brick in `folder`. */
export function clusterData(folder: string, clusterId: string, apiAddresses: readonly string[]) {
  const secret = readSecret(folder)!.toString("hex");
  return { "cluster-id": clusterId, "cluster.secret": secret, api: apiAddresses.join() };
}

export function secretIn(data: StoredData["data"]): Buffer {
  return Buffer.from(data["cluster.secret"] ?? "", "hex");
}

/** An admin's client of the cluster that the Secret's content names. */
export function clientOf(data: StoredData["data"], { machine }: BrickOptions): Api {
  const secret = secretIn(data);
  return apiClient({ addresses: data.api?.split(",") ?? [], secret, by: `the pod on ${machine}` });
}

/** Any fault counts as `unavailable`: the caller can only try again. */
export function valueOrThrow<Value>(reply: AdminReply<Value>): Value {
  if (reply.ok) return reply.value;
  throw new CommandError(exitCode.unavailable, reply.fault.message);
}
