import { volumeBytesMax, volumeBytesStep } from "../../../brick/sizes.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { conditionTexts } from "../../../control/api/resources/volume-condition.ts";
import { protectionAmong } from "../../endisk/command-line/volume-settings.ts";
import { classIn } from "../claims/parameters.ts";
import { CsiError, quoted, required } from "../csi-error.ts";
import type { ControllerRequest } from "../specification.ts";
import { useOrWhyNot } from "../volume-use.ts";
import { type Cluster, isEndId, requireVolume, unwrap, unwrapFound } from "./cluster.ts";
import { publishedNodeIds } from "./publishing.ts";
import { csiSnapshotOf, findMember, membersOf } from "./snapshots.ts";
import { csiVolumeOf } from "./volumes.ts";

/** The calls that only read: lists, health and free space. */

/** Volumes are fetched in pages, so that the controller never holds all the API says of them. */
const fetchedItemsMax = 250;

export async function listVolumes(cluster: Cluster, request: ControllerRequest<"ListVolumes">) {
  let after = keyAfter(request);
  const entries = [];
  do {
    const limit = Math.min(fetchedItemsMax, (request.maxEntries || Infinity) - entries.length);
    const page = unwrap(await cluster.api("GET /v1/volumes", { after, limit }));
    entries.push(...page.items.map(entryOf));
    after = page.next;
  } while (after !== undefined && entries.length !== request.maxEntries);
  return { entries, nextToken: tokenOf(after) };
}

export async function getVolume(
  cluster: Cluster,
  request: ControllerRequest<"ControllerGetVolume">,
) {
  const volume = await requireVolume(cluster, required("volume_id", request.volumeId));
  return entryOf(volume);
}

export async function listSnapshots(cluster: Cluster, request: ControllerRequest<"ListSnapshots">) {
  const after = keyAfter(request) ?? "";
  const { sourceVolumeId, maxEntries } = request;
  const rest = (await membersAskedFor(cluster, request))
    .map(csiSnapshotOf)
    .filter((snapshot) => ["", snapshot.sourceVolumeId].includes(sourceVolumeId))
    .filter(({ snapshotId }) => snapshotId > after)
    .sort((a, b) => (a.snapshotId < b.snapshotId ? -1 : 1));
  const page = rest.slice(0, maxEntries || undefined);
  const nextToken = tokenOf(page.length < rest.length ? page.at(-1)!.snapshotId : undefined);
  return { entries: page.map((snapshot) => ({ snapshot })), nextToken };
}

async function membersAskedFor(
  cluster: Cluster,
  { snapshotId, sourceVolumeId }: ControllerRequest<"ListSnapshots">,
) {
  if (snapshotId !== "") return [(await findMember(cluster, snapshotId)) ?? []].flat();
  if (sourceVolumeId !== "" && !isEndId(sourceVolumeId)) return [];
  const reply = await cluster.api("GET /v1/snapshots", { volume: sourceVolumeId || undefined });
  return unwrapFound(reply)?.items.flatMap(membersOf) ?? [];
}

/** A token has the key of the last entry, so it stays valid when entries are deleted. */
function tokenOf(key: string | undefined): string {
  return key === undefined ? "" : `after:${key}`;
}

function keyAfter({ maxEntries, startingToken }: ControllerRequest<"ListVolumes">) {
  if (maxEntries < 0) {
    throw new CsiError("INVALID_ARGUMENT", `max_entries ${maxEntries} must not be negative`);
  }
  const key = /^after:([\w./-]{1,100})$/.exec(startingToken)?.[1];
  if (key !== undefined || startingToken === "") return key;
  const message = `starting_token ${quoted(startingToken)} is not a next_token; start again without it`;
  throw new CsiError("ABORTED", message);
}

function entryOf(volume: Volume) {
  const { condition, problems } = volume;
  const critical = condition === "ok" && problems?.find(({ severity }) => severity === "critical");
  const volumeCondition = critical
    ? { abnormal: true, message: critical.what }
    : { abnormal: condition !== "ok", message: conditionTexts[condition] };
  const status = { publishedNodeIds: publishedNodeIds(volume), volumeCondition };
  return { volume: csiVolumeOf(volume), status };
}

/** Volumes are thin, so one of them may be larger than the space that is left. */
export async function getCapacity(cluster: Cluster, request: ControllerRequest<"GetCapacity">) {
  const volumeClass = classIn(request.parameters);
  // The provisioner asks with a capability whose access mode is UNKNOWN, meaning any.
  const isUnsupported = request.volumeCapabilities
    .filter(({ accessMode }) => accessMode?.mode !== "UNKNOWN")
    .some((capability) => typeof useOrWhyNot(capability) === "string");
  if (isUnsupported) return { availableCapacity: 0 };
  const { items } = unwrap(await cluster.api("GET /v1/codes"));
  return {
    availableCapacity: protectionAmong(items, volumeClass)?.availableBytes ?? 0,
    maximumVolumeSize: { value: volumeBytesMax },
    minimumVolumeSize: { value: volumeBytesStep },
  };
}
