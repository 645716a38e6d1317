import { randomInt } from "node:crypto";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { recoveryKeyOf } from "../../../brick/crypt/recovery-key.ts";
import { printable } from "../../../brick/printable.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { parseJoinToken } from "../../../control/api/join-token.ts";
import { listText } from "../../../control/state/counted-text.ts";
import { failureDomain } from "../../../control/state/values.ts";
import { exitCode } from "../../exit-codes.ts";
import { getNode } from "../../kubernetes/objects-io.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";
import { makeBrick, recordBrick } from "../bootstrap/bootstrap-io.ts";
import {
  type BrickRecord,
  isUnmounted,
  missingBrick,
  readRecord,
} from "../bootstrap/brick-record-io.ts";
import { requireOutsideImage } from "../bootstrap/container-io.ts";
import type { BrickOptions } from "../command-line/brick-options.ts";
import { failureOf } from "../command-line/failure.ts";
import { parseOption } from "../command-line/options.ts";
import { advertisedAddresses } from "../data-folder/advertised-addresses.ts";
import {
  type BrickIdentity,
  identityFileName,
  readIdentity,
  requireSameRole,
} from "../data-folder/brick-identity-io.ts";
import { namesIn } from "../data-folder/index-link-io.ts";
import { lockedError, unlockFolder } from "../keys/locked-folder-io.ts";
import { readRecoveryKeys } from "../keys/recovery-key-io.ts";
import { stateFolder } from "../runtime/state-folder-io.ts";
import { storeFolderName } from "../server/start-space-io.ts";
import { requireEmpty } from "../setup/folders-io.ts";
import { clientOf, clusterData, namesOf, secretIn, valueOrThrow } from "./cluster-secret.ts";
import { changeData, getData, type StoredData } from "./stored-data-io.ts";
import { areComplete, brickGroups } from "./workloads-io.ts";

/**
 * The bricks of a release start at once, with the same options, and must end in one cluster. They
 * agree through a Secret, which they change only by compare-and-set.
 *
 * - A brick with data and keys asks only for its zone, and starts even if the API server is down.
 * - If the Secret names a cluster, an empty brick joins it.
 * - If it names none, it may have been deleted while bricks with data are still starting. So each
 *   empty brick reports itself there, and none founds a cluster before all have reported.
 * - Then each makes a cluster in its folder, and offers it as a candidate. The first to write the
 *   Secret has won. The others delete their candidates, which never ran, and join.
 */

const retryEveryMs = 1000;
const zoneWaitMsMax = 3000;
const joinTokenMinutes = 1;
const nodesShownMax = 10;
const reportPrefix = "empty.";

/**
 * Leaves a brick in the locked folder, and returns the options to start it with. It waits for as
 * long as that takes, and logs for what.
 */
export async function bootstrapInKubernetes(given: BrickOptions, name: string) {
  const { dataFolder: folder, log } = given;
  requireOutsideImage(stateFolder());
  const known = readIdentity(folder);
  if (known === null) requireEmpty(folder);
  else if (!isCandidate(folder, known)) {
    requireSameRole(folder, known, given.bootstrap!);
    await unlockInPod(given, name, known);
    recordBrick(given, known);
    const zoned = await Promise.race([withZone(given).catch(() => null), sleep(zoneWaitMsMax)]);
    if (!zoned) log("its node's labels cannot be read, so it keeps its failure domain", "warn");
    return zoned ?? given;
  }
  for (let logged = "", options = given; ; await sleep(retryEveryMs)) {
    let outcome: BrickIdentity | string;
    try {
      options = await withZone(given);
      outcome = await attempt(options, name);
    } catch (error) {
      const { text, exit } = failureOf(error);
      // A secret is refused between its rotation and the next update of the Secret.
      if (exit !== exitCode.unavailable && exit !== exitCode.refused) throw error;
      outcome = text;
    }
    if (typeof outcome !== "string") {
      recordBrick(options, outcome);
      return options;
    }
    if (outcome !== logged) log(`the new brick waits: ${printable(outcome)}`, "warn");
    logged = outcome;
  }
}

/** A node that was reinstalled, or has got another's disk, finds the recovery key in the Secret. */
async function unlockInPod(options: BrickOptions, name: string, brick: BrickIdentity) {
  const { dataFolder: folder, recoveryKeyFile, log } = options;
  for (let logged = ""; !unlockFolder(folder, brick, []); await sleep(retryEveryMs)) {
    if (unlockFolder(folder, brick, readRecoveryKeys(recoveryKeyFile))) return;
    let fault = lockedError(folder, recoveryKeyFile !== undefined).message;
    try {
      const { data } = await getData("Secret", namesOf(name).clusterSecret);
      if (unlockFolder(folder, brick, [], [recoveryKeyOf(secretIn(data))])) return;
    } catch (error) {
      fault = failureOf(error).text;
    }
    if (fault !== logged) log(`the brick waits for its keys: ${printable(fault)}`, "warn");
    logged = fault;
  }
}

/** Takes the failure domain from the node's label. Without that label, the domain stays. */
async function withZone(options: BrickOptions): Promise<BrickOptions> {
  const label = options.bootstrap!.domainLabel;
  if (label === null) return options;
  const zone = (await getNode(options.machine!))?.metadata.labels[label];
  if (zone === undefined) return options;
  return { ...options, domain: parseOption(`the label ${label}`, zone, failureDomain) };
}

/** Whether the brick began a cluster that never ran, and that may have lost the race. */
function isCandidate(folder: string, { origin, begun, clusterId }: BrickIdentity): boolean {
  const hasRun = begun || namesIn(join(folder, storeFolderName)).length > 0;
  return origin === "init" && !hasRun && readRecord(folder)?.clusterId !== clusterId;
}

/** Returns the brick's identity, or what it waits for. */
async function attempt(options: BrickOptions, name: string): Promise<BrickIdentity | string> {
  const folder = options.dataFolder;
  const secret = await getData("Secret", namesOf(name).clusterSecret);
  const clusterId = secret.data["cluster-id"];
  const own = readIdentity(folder);
  if (own !== null && own.clusterId === clusterId) return own;
  const record = readRecord(folder);
  if (record !== null && record.clusterId !== clusterId) throw stillMissing(folder, record);
  if (clusterId === undefined) return found(options, name, secret);
  if (own !== null) {
    if (!isCandidate(folder, own)) return own;
    // Only now: until another cluster is named, a write that timed out could still name this one.
    rmSync(join(folder, identityFileName));
    syncFolder(folder);
  }
  return joinNamed(options, secret, record);
}

async function found(options: BrickOptions, name: string, secret: StoredData) {
  const { dataFolder: folder, machine, listen } = options;
  const raced = `another brick has changed the Secret ${secret.name}`;
  const report = `${reportPrefix}${parseAddress(listen!).port}.${machine}`;
  if (!(report in secret.data)) {
    await changeData(secret, { [report]: folder });
    return `the Secret ${secret.name} names no cluster`;
  }
  if (options.bootstrap!.witness) return "a brick with a disk has to create the cluster";
  const groups = await brickGroups(name);
  if (!areComplete(groups)) return "some pods with bricks have no node yet";
  const reports = Object.keys(secret.data).filter((key) => key.startsWith(reportPrefix));
  const reporters = reports.map((key) => key.split(".").slice(2).join("."));
  const silent = groups
    .flatMap(({ pods }) => pods.map(({ spec }) => spec))
    .filter((pod) => reporters.filter((at) => at === pod.nodeName).length < pod.containers.length)
    .map(({ nodeName }) => nodeName);
  if (silent.length > 0) {
    const nodes = listText(silent.sort(), nodesShownMax);
    return `the folders of ${nodes} may hold a cluster: those pods must start before one is created`;
  }
  const candidate = readIdentity(folder) ?? (await makeBrick(options, null));
  const data = clusterData(folder, candidate.clusterId, [advertisedAddresses(candidate).api]);
  const withoutReports = Object.fromEntries(reports.map((key) => [key, null]));
  if (!(await changeData(secret, { ...withoutReports, ...data }))) return raced;
  options.log(`created cluster ${candidate.clusterId}`, "info");
  return candidate;
}

async function joinNamed(options: BrickOptions, secret: StoredData, record: BrickRecord | null) {
  const folder = options.dataFolder;
  if (!secret.data.api) return `the Secret ${secret.name} lacks the key api`;
  const api = clientOf(secret.data, options);
  const { items: bricks } = valueOrThrow(await api("GET /v1/bricks"));
  if (record !== null) {
    const old = bricks.find(({ number }) => number === record.number);
    const isExpected = old && old.status !== "removed" && old.status !== "failed";
    if (isUnmounted(folder, record) || isExpected) throw stillMissing(folder, record);
  }
  const reachable = bricks.filter((brick) => brick.reachable);
  if (reachable.length === 0) return "no brick of the cluster is up";
  const made = valueOrThrow(await api("POST /v1/join-tokens", { minutes: joinTokenMinutes }));
  const { apiAddress: address } = reachable[randomInt(reachable.length)]!;
  const role = { spare: false, ...(options.bootstrap!.witness && { witness: true as const }) };
  return makeBrick(options, { address, token: parseJoinToken(made.token)!, ...role });
}

function stillMissing(folder: string, record: BrickRecord): Error {
  const remove = `\`endisk brick remove ${record.number} --lost\``;
  return missingBrick(folder, record, `mount an empty disk and run ${remove} in another pod`);
}
