import { randomUUID } from "node:crypto";
import type { Command } from "commander";
import { claimOf, inheritedLabels } from "../../../brick/cluster/records/labels.ts";
import { printable, printableJson } from "../../../brick/printable.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { clientId, projectName, volumeName } from "../../../control/state/values.ts";
import {
  type Candidate,
  newestOfClaims,
  ofOneCluster,
  refuseAny,
  refuseMixedInstants,
  refuseStale,
} from "../../csi/claims/claim-choice.ts";
import { type Claim, claimIn, claimKeys } from "../../csi/claims/claim-labels.ts";
import { manifestsOf } from "../../csi/claims/manifests.ts";
import { labelKeys } from "../../csi/controller/names.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { withExamples } from "../command-line/help.ts";
import { parseOption, parseOptional } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { pastTimeSchema } from "../command-line/time-options.ts";
import { objectName, settingsOf } from "../command-line/volume-settings.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { chosenRepository } from "./backups/chosen-repository.ts";
import { driverNameSchema, withDriverName } from "./csi.ts";
import { waitForRestore } from "./wait-for-job.ts";

/**
 * Gives Kubernetes its claims back. Each command chooses and checks all claims first, then
 * changes them, and prints last. A repeat finds those changes, and prints the same.
 */

interface ClaimOptions extends AdminOptions {
  project: string;
  driverName: string;
  class?: string;
  except?: string;
  since?: string;
  at?: string;
  from?: string;
  cluster?: string;
  force?: boolean;
  wait?: boolean;
}

type Request = ReturnType<typeof requestIn>;

/** For so long, `claim undelete` prints the manifests of an undeleted volume again. */
const repeatMsMax = 3_600_000;

export function addClaim(endisk: Command): void {
  const claim = withExamples(
    endisk.command("claim"),
    ["endisk claim restore shop | kubectl create -f -", "after a disaster"],
    ["endisk claim undelete shop data-0 | kubectl create -f -", "after a mistake"],
  );
  const add = (verb: string, volumesFor: (request: Request) => Promise<Volume[]>) =>
    withDriverName(withClusterOptions(claim.command(`${verb} <NAMESPACE> [CLAIM...]`)))
      .option("--project <PROJECT>", "the project of the CSI driver", "kubernetes")
      .option("--except <VOLUME,...>", "leave out these volumes, by name or uuid")
      .option("--class <NAME>", "the StorageClass in the manifests (default: each claim's own)")
      .action(async (namespace: string, names: string[], options: ClaimOptions) => {
        const request = requestIn(namespace, names, options);
        await printManifests(request, await volumesFor(request), verb === "manifest");
      });
  add("restore", restore)
    .description("Restore the newest backups of a namespace's claims, and print their manifests")
    .option("--from <REPOSITORY>", "repository, if there are several")
    .option("--cluster <ID>", "the cluster that made the backups, if there are several")
    .option("--since <TIME>", "ignore older backups, as in 3d or 2026-12-24")
    .option("--at <TIME>", "ignore newer backups")
    .option("--force", "begin even if the data do not seem to fit, or some backups are unreadable")
    .option("--wait", "print only when all data have arrived");
  add("undelete", undelete)
    .description("Undelete the volumes of a namespace's claims, and print their manifests")
    .option("--since <TIME>", "leave out those that were deleted earlier, as in 15m");
  add("manifest", async (request) =>
    choose(request, (await presentVolumes(request)).live, "volume"),
  ).description("Print the PersistentVolumes and claims for volumes that exist");
}

function requestIn(namespace: string, names: readonly string[], options: ClaimOptions) {
  const sinceMs = parseOptional("--since", options.since, pastTimeSchema) ?? 0;
  const atMs = parseOptional("--at", options.at, pastTimeSchema) ?? Infinity;
  const project = parseOption("--project", options.project, projectName);
  const except = options.except
    ?.split(",")
    .map((it) => clientId.safeParse(it).data ?? parseOption("--except", it, volumeName));
  return {
    options,
    project,
    namespace: parseOption("NAMESPACE", namespace, objectName),
    names: names.map((name) => parseOption("CLAIM", name, objectName)),
    className: parseOptional("--class", options.class, objectName),
    clusterId: parseOptional("--cluster", options.cluster, clientId),
    driver: parseOption("--driver-name", options.driverName, driverNameSchema),
    isInTime: ({ at }: Candidate) => Date.parse(at) >= sinceMs && Date.parse(at) <= atMs,
    // Any tenant can give its volumes the labels of a claim, but not the driver's project.
    isMeant: (volume: Pick<Volume, "name" | "uuid" | "project" | "labels">) =>
      volume.project === project &&
      volume.labels?.[claimKeys.namespace] === namespace &&
      (names.length === 0 || names.includes(volume.labels[claimKeys.claim]!)) &&
      !except?.some((it) => it === volume.name || it === volume.uuid),
  };
}

async function restore(request: Request): Promise<Volume[]> {
  const { options, project, namespace, clusterId } = request;
  const repository = await chosenRepository("--from", options.from, options);
  const all = (await ask(options, "GET /v1/backups", { repository })).items;
  if (all.some(({ digest }) => digest === "")) {
    const what = `some backups are unreadable, and may be the newest of ${namespace}`;
    const how = "see `endisk backup list`, and give --force to restore the readable ones";
    if (!options.force) throw new CommandError(exitCode.conflict, `${what}: ${how}`);
    sayNote(what);
  }
  const candidates = all.map((backup) => ({
    ...backup,
    name: backup.volume,
    uuid: backup.volumeUuid,
    at: backup.takenAt,
  }));
  const backups = candidates
    .filter((it) => request.isMeant(it) && request.isInTime(it))
    .filter((it) => it.clusterId === (clusterId ?? it.clusterId));
  const { live, freeName } = await presentVolumes(request);
  const liveUuids = live.map(({ uuid }) => uuid);
  const chosen = choose(request, ofOneCluster(backups, liveUuids), "backup");
  if (options.since === undefined && request.names.length === 0) refuseStale(chosen);
  if (options.at === undefined) refuseMixedInstants(chosen, candidates);
  const madeFrom = (id: string) => live.find(({ labels }) => labels![claimKeys.backup] === id);
  const unrestored = chosen.filter(({ id }) => !madeFrom(id));
  refuseOccupied(live, unrestored);
  const volumes: Volume[] = [];
  for (const backup of chosen) {
    const { volumeClass } = claimFor(request, backup);
    const fields = {
      ...{ repository, backup: backup.id, as: freeName(backup), project, force: options.force },
      ...settingsOf(volumeClass),
      encrypt: volumeClass.encrypt ?? undefined,
      labels: { ...inheritedLabels(backup.labels), [claimKeys.backup]: backup.id },
    };
    volumes.push(
      madeFrom(backup.id) ?? (await ask(options, "POST /v1/backups/{backup}/restore", fields)),
    );
    const verb = madeFrom(backup.id) ? "was restored earlier" : "is restored";
    sayNote(`claim ${claimOf(backup)} ${verb} from its backup of ${backup.at}`);
  }
  if (options.wait) for (const volume of volumes) await waitForRestore(options, volume);
  else sayNote("the volumes can be used already; `endisk status` shows how their data follow");
  return volumes;
}

async function undelete(request: Request): Promise<Volume[]> {
  const { options } = request;
  const deleted = (await ask(options, "GET /v1/deleted-volumes")).items
    .map((volume) => ({ ...volume, at: volume.deletedAt }))
    .filter((it) => request.isMeant(it) && request.isInTime(it));
  const { live, freeName } = await presentVolumes(request);
  refuseOccupied(live, deleted);
  // Kubernetes has the objects of other live volumes, and a manifest would undo changes to them.
  const returned = live.filter(
    ({ labels }) => Date.now() - Date.parse(labels![labelKeys.undeleted] ?? "") < repeatMsMax,
  );
  for (const { claim } of live.filter((volume) => !returned.includes(volume))) {
    sayNote(
      `the volume of ${claim} is not deleted; \`endisk claim manifest\` prints its manifests`,
    );
  }
  const volumes: Volume[] = [];
  for (const chosen of choose(request, [...deleted, ...returned], "deleted volume")) {
    const earlier = returned.find(({ uuid }) => uuid === chosen.uuid);
    const labels = { [labelKeys.undeleted]: new Date().toISOString() };
    const fields = { volume: chosen.uuid, as: freeName(chosen), labels };
    volumes.push(
      earlier ?? (await ask(options, "POST /v1/deleted-volumes/{volume}/restore", fields)),
    );
    sayNote(`claim ${claimOf(chosen)} ${earlier ? "was undeleted earlier" : "is undeleted"}`);
  }
  return volumes;
}

async function presentVolumes({ options, isMeant }: Request) {
  const all = (await ask(options, "GET /v1/volumes")).items;
  const taken = all.map(({ name }) => name);
  return {
    live: all.filter(isMeant).map((volume) => ({ ...volume, at: new Date().toISOString() })),
    /** A volume gets its old name, unless another one, perhaps of another project, has taken it. */
    freeName: ({ name }: Candidate) => (taken.includes(name) ? `pvc-${randomUUID()}` : name),
  };
}

function refuseOccupied(live: readonly Candidate[], coming: readonly Candidate[]): void {
  refuseAny(
    live.filter((volume) => coming.some((other) => claimOf(other) === claimOf(volume))),
    "these claims have a volume now; delete them first, or name only the other claims",
  );
}

/** One candidate for each claim. Throws unless all of them will give manifests. */
function choose<Item extends Candidate>(request: Request, all: readonly Item[], what: string) {
  const { project, namespace, names } = request;
  const chosen = newestOfClaims(all);
  const found = chosen.map((candidate) => claimFor(request, candidate).name);
  const missing = names.filter((name) => !found.includes(name)).join(", ");
  if (chosen.length > 0 && missing === "") return chosen;
  const message = `found no ${what} of ${missing || "any claim"} in namespace ${namespace} and project ${project}; check the names and options`;
  throw new CommandError(exitCode.notFound, message);
}

function claimFor(request: Request, { name, labels }: Pick<Candidate, "name" | "labels">): Claim {
  try {
    const { volumeClass, ...claim } = claimIn(labels);
    // Kubernetes grows no claim that lacks a class.
    const className = request.className ?? volumeClass.className;
    if (className === null) throw new Error("its StorageClass is unknown; name one with --class");
    return { ...claim, volumeClass: { ...volumeClass, className } };
  } catch (error) {
    const message = `volume ${name}: ${(error as Error).message}; --except leaves it out`;
    throw new CommandError(exitCode.conflict, printable(message));
  }
}

/** `isRetained` is for volumes whose reclaim policy may have been changed to keep them. */
async function printManifests(
  request: Request,
  volumes: readonly Volume[],
  isRetained: boolean,
): Promise<void> {
  const { options, driver } = request;
  const { problems } = (await ask(options, "GET /v1/status")).health;
  for (const { code, what, advice } of problems) {
    if (code === "schedule_missing") sayNote(`${what}; ${advice}`);
  }
  const items = volumes
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((volume) => manifestsOf(volume, claimFor(request, volume), { driver, isRetained }));
  const list = { apiVersion: "v1", kind: "List", items };
  print(options, list, () => printableJson(list));
}
