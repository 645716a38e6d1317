import { setTimeout as sleep } from "node:timers/promises";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { printable } from "../../../brick/printable.ts";
import { certificateView } from "../../../control/api/accounts/certificates.ts";
import { secretHash } from "../../../control/api/accounts/secrets.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { copiesMax } from "../../../control/state/values.ts";
import type { BrickOptions, RunningBrick } from "../command-line/brick-options.ts";
import { failureOf } from "../command-line/failure.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { clientOf, clusterData, namesOf, valueOrThrow } from "./cluster-secret.ts";
import { changeSecret, getSecret, type Secret } from "./kubernetes-api-io.ts";

/**
 * Bricks come and go, secrets are rotated, and namespaces get deleted. So the Raft leader compares
 * two Secrets with the cluster state, and mends them: that for new bricks, and the credentials of
 * the CSI controller. Only a leader knows that it was not left out of a rotation.
 */

const checkEveryMs = 5000;
const project = "kubernetes";
const tokenName = "kubernetes-csi";
/** A self-signed certificate is replaced when it has less time left than this. */
const certificateLeftMsMin = 30 * 24 * 3_600_000;

/** Runs until the process ends, and never rejects: a brick serves without Kubernetes. */
export async function keepSecrets(options: BrickOptions, name: string, brick: RunningBrick) {
  const { dataFolder, log } = options;
  const { clusterId } = readIdentity(dataFolder)!;
  const names = namesOf(name);
  // Every brick checks once that it is in the right cluster: a stray one may never be a leader.
  let isChecked = false;
  for (let logged = ""; ; await sleep(checkEveryMs)) {
    if (isChecked && brick.leaderState() === null) continue;
    let fault = "";
    try {
      const secret = await getSecret(names.clusterSecret);
      const named = secret.data["cluster-id"] ?? clusterId;
      isChecked = true;
      const state = brick.leaderState();
      if (named !== clusterId) {
        const how = "keep the bricks of one cluster, stop the others, and delete that Secret";
        fault = `${secret.name} names cluster ${named}, but this brick is of ${clusterId}: ${how}`;
      } else if (state !== null) await mend(options, { secret, state, name: names.credentials });
    } catch (error) {
      fault = failureOf(error).text;
    }
    if (fault !== "" && fault !== logged) {
      log(`the Secrets cannot be kept up to date: ${printable(fault)}`, "warn");
    }
    logged = fault;
  }
}

async function mend(
  options: BrickOptions,
  { secret, state, name }: { secret: Secret; state: ClusterState; name: string },
): Promise<void> {
  const addresses = Object.values(state.bricks)
    .filter(({ status }) => status !== "removed" && status !== "failed")
    .map(({ apiAddress }) => apiAddress);
  const data = clusterData(options.dataFolder, state.clusterId, [...new Set(addresses)]);
  if (!(await replace(secret, data))) return;
  const api = clientOf(data, options);
  const credentials = await getSecret(name);
  const { token = "" } = credentials.data;
  const isValid = own(state.accounts.tokens, secretHash(token)) !== undefined;
  await replace(credentials, {
    "ca.crt": await certificate(api, state),
    token: isValid ? token : await newToken(api, state),
    api: data.api,
  });
}

/** Whether the Secret now has exactly this content. */
async function replace(secret: Secret, data: Secret["data"]): Promise<boolean> {
  const keys = Object.keys({ ...secret.data, ...data });
  const changed = keys.filter((key) => secret.data[key] !== data[key]);
  if (changed.length === 0) return true;
  return changeSecret(secret, Object.fromEntries(changed.map((key) => [key, data[key] ?? null])));
}

/** The cluster's certificate as PEM text. It is made if there is none, or if it is to expire. */
async function certificate(api: Api, state: ClusterState): Promise<string> {
  const present = state.certificate && certificateView(state.certificate.chain);
  const isExpiring =
    present?.selfSigned && Date.parse(present.validUntil) - Date.now() < certificateLeftMsMin;
  if (present && !isExpiring) return present.pem;
  return valueOrThrow(await api("POST /v1/certificate/make", { names: present?.names })).pem;
}

/** A token is shown only once. So one that did not reach the Secret is revoked, and made anew. */
async function newToken(api: Api, state: ClusterState): Promise<string> {
  const created = await api("POST /v1/projects", { name: project, copiesMax });
  if (!created.ok && created.fault.code !== "exists") valueOrThrow(created);
  if (Object.values(state.accounts.tokens).some(({ name }) => name === tokenName)) {
    valueOrThrow(await api("POST /v1/api-tokens/{name}/remove", { name: tokenName }));
  }
  const token = { name: tokenName, role: "operator", project } as const;
  return valueOrThrow(await api("POST /v1/api-tokens", token)).token;
}
