import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { certificateView } from "../../../control/api/accounts/certificates.ts";
import { secretHash } from "../../../control/api/accounts/secrets.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { copiesMax } from "../../../control/state/values.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import type { BrickOptions, RunningBrick } from "../command-line/brick-options.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { apiAddressesOf } from "./brick-list.ts";
import { clientOf, clusterData, namesOf, valueOrThrow } from "./cluster-secret.ts";
import { getData, replaceData, type StoredData } from "./stored-data-io.ts";

/**
 * Bricks come and go, secrets are rotated, and namespaces get deleted. So the Raft leader compares
 * two Secrets with the cluster state, and mends them: that for new bricks, and the credentials of
 * the CSI controller. Only a leader knows that it was not left out of a rotation.
 */

const project = "kubernetes";
const tokenName = "kubernetes-csi";
/** A self-signed certificate is replaced when it has less time left than this. */
const certificateLeftMsMin = 30 * 24 * 3_600_000;

export class SecretKeeper {
  /** Whether the Secret names this brick's cluster, or none. Undefined until it has been read. */
  isOwnCluster: boolean | undefined;
  readonly #options: BrickOptions;
  readonly #names: ReturnType<typeof namesOf>;
  readonly #brick: RunningBrick;
  readonly #clusterId: string;

  constructor(options: BrickOptions, release: string, brick: RunningBrick) {
    this.#options = options;
    this.#names = namesOf(release);
    this.#brick = brick;
    this.#clusterId = readIdentity(options.dataFolder)!.clusterId;
  }

  async check(): Promise<void> {
    // Every brick checks once that it is in the right cluster: a stray one may never be a leader.
    if (this.isOwnCluster !== undefined && this.#brick.leaderState() === null) return;
    const secret = await getData("Secret", this.#names.clusterSecret);
    const named = secret.data["cluster-id"] ?? this.#clusterId;
    this.isOwnCluster = named === this.#clusterId;
    if (!this.isOwnCluster) {
      const what = `${secret.name} names cluster ${named}, but this brick is of ${this.#clusterId}`;
      const how = "keep the bricks of one cluster, stop the others, and delete that Secret";
      throw new CommandError(exitCode.conflict, `${what}: ${how}`);
    }
    const state = this.#brick.leaderState();
    if (state !== null) await mend(this.#options, { secret, state, name: this.#names.credentials });
  }
}

async function mend(
  options: BrickOptions,
  { secret, state, name }: { secret: StoredData; state: ClusterState; name: string },
): Promise<void> {
  const data = clusterData(options.dataFolder, state.clusterId, apiAddressesOf(state));
  if (!(await replaceData(secret, data))) return;
  const api = clientOf(data, options);
  const credentials = await getData("Secret", name);
  const { token = "" } = credentials.data;
  const isValid = own(state.accounts.tokens, secretHash(token)) !== undefined;
  await replaceData(credentials, {
    "ca.crt": await certificate(api, state),
    token: isValid ? token : await newToken(api),
    api: data.api,
  });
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
async function newToken(api: Api): Promise<string> {
  const created = await api("POST /v1/projects", { name: project, copiesMax });
  if (!created.ok && created.fault.code !== "exists") valueOrThrow(created);
  const token = { name: tokenName, role: "operator", project, replace: true } as const;
  return valueOrThrow(await api("POST /v1/api-tokens", token)).token;
}
