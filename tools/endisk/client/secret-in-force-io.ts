import { apiClient } from "../../../control/api/client/api-client-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { sayNote } from "../command-line/output-io.ts";
import { type ClusterOptions, findCluster } from "./find-cluster-io.ts";

const answerMsMax = 5000;

/**
 * The one of this machine's secrets that the cluster accepts: a brick may have missed a rotation.
 * The recovery key is needed most when no cluster runs, so then the first one counts.
 */
export async function secretInForce(options: ClusterOptions): Promise<Buffer> {
  const { otherSecrets = [], ...cluster } = findCluster(options);
  let refusal = "";
  for (const secret of [cluster.secret, ...otherSecrets]) {
    const reply = await apiClient({ ...cluster, secret, deadlineMs: answerMsMax })(
      "GET /v1/secret",
    );
    if (reply.ok) return secret;
    if (reply.fault.code !== "refused") {
      sayNote("the cluster does not answer, so this key may be from before a rotation");
      return secret;
    }
    refusal ||= reply.fault.message;
  }
  throw new CommandError(exitCode.refused, refusal);
}
