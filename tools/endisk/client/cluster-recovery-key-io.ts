import { recoveryKeyText } from "../../../brick/crypt/recovery-key.ts";
import { apiClient } from "../../../control/api/client/api-client-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { sayNote } from "../command-line/output-io.ts";
import { type ClusterOptions, findCluster } from "./find-cluster-io.ts";

const answerMsMax = 5000;

/** The recovery key is needed most when no cluster runs. Then this machine's secret tells it. */
export async function askRecoveryKey(options: ClusterOptions): Promise<string> {
  const cluster = findCluster(options);
  const api = apiClient({ ...cluster, deadlineMs: answerMsMax });
  const reply = await api("GET /v1/secret/recovery-key");
  if (reply.ok) return reply.value.recoveryKey;
  if (reply.fault.code === "refused") throw new CommandError(exitCode.refused, reply.fault.message);
  sayNote("the cluster does not answer, so this key may be from before a rotation");
  return recoveryKeyText(cluster.secret);
}
