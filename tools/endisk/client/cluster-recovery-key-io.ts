import { recoveryKeyText } from "../../../brick/crypt/recovery-key.ts";
import { FaultError } from "../../exit-codes.ts";
import { sayNote } from "../command-line/output-io.ts";
import { connect, tokenInUse } from "./connect-io.ts";
import { type ClusterOptions, findCluster } from "./find-cluster-io.ts";

const answerMsMax = 5000;

/** The recovery key is needed most when no cluster runs. Then this machine's secret tells it. */
export async function askRecoveryKey(options: ClusterOptions): Promise<string> {
  const api = await connect(options, { deadlineMs: answerMsMax });
  const reply = await api("GET /v1/secret/recovery-key");
  if (reply.ok) return reply.value.recoveryKey;
  if (reply.fault.code === "refused" || tokenInUse(options) !== null)
    throw new FaultError(reply.fault);
  sayNote("the cluster does not answer, so this key may be from before a rotation");
  return recoveryKeyText(findCluster(options).secret);
}
