import { dirname, resolve } from "node:path";
import { targetNameOf } from "../../../brick/logical-unit/target-name.ts";
import { progressOf, progressText } from "../../../brick/metrics/progress.ts";
import type { StoppedVolume } from "../../../brick/rescue/stopped-volume.ts";
import { openAuthority } from "../../../iscsi/login/open-authority.ts";
import { startPortal } from "../../../iscsi/portal.ts";
import { exitCode } from "../../exit-codes.ts";
import { sayLine, sayNote } from "../command-line/output-io.ts";
import { readRecoveryKeys } from "../keys/recovery-key-io.ts";
import { masterKeyOf } from "../server/master-key-io.ts";
import { checkDestination, refuseOwnInput, writeDisk } from "../transfer/destination-io.ts";
import type { Destination } from "../transfer/destination-options.ts";
import type { RawTarget } from "../transfer/raw-target-io.ts";
import { writeVolume } from "./image-file-io.ts";
import { ReadOnlyVolume, targetPort } from "./read-only-volume.ts";
import { type PastChoice, RescueSession, requireOutside } from "./rescue-session-io.ts";
import {
  findingsText,
  foldersText,
  freshnessTexts,
  isAllThere,
  lostVolumesText,
  stateFaultText,
  unreadText,
  type VolumeFindings,
  volumesText,
} from "./rescue-text.ts";
import { type Findings, walkVolume } from "./rescue-walk.ts";

/**
 * When a cluster can no longer start, its data must still be recoverable. `endisk rescue` reads the
 * folders of stopped bricks without changing them. It lists their volumes, and copies one to an
 * image file or serves it read-only over iSCSI.
 */

export interface RescueSources {
  /** Data directories of stopped bricks, or of `endisk up`. */
  readonly data: readonly string[];
  readonly masterKeyFiles: readonly string[];
  readonly recoveryKeyFile: string | undefined;
  readonly json: boolean;
}

/** The volume to rescue, and where it goes. */
export interface RescueRequest extends PastChoice {
  /** The volume's name or uuid. */
  readonly volume: string;
  readonly target: { readonly to: Destination } | { readonly portal: string };
}

const progressEveryMs = 5_000;

/** The handler for SIGINT, SIGTERM and SIGHUP. Exit handlers remove temporary and partial files. */
let onStop = (): void => process.exit(exitCode.failed);

/** Recovers one volume, or lists all volumes if `wish` is null. */
export async function rescue(
  { data, masterKeyFiles, recoveryKeyFile, json }: RescueSources,
  wish: RescueRequest | null,
): Promise<void> {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => onStop());
  const target = wish?.target;
  if (target !== undefined && "to" in target) {
    for (const key of masterKeyFiles) refuseOwnInput(target.to, key, "the master key file");
    if (recoveryKeyFile) refuseOwnInput(target.to, recoveryKeyFile, "the recovery key file");
    await checkDestination(target.to);
    if (target.to.file !== "-") requireOutside(dirname(target.to.file), data, "--to");
  }
  const masterKeys = masterKeyFiles.map((file) => masterKeyOf("", "", file).bytes);
  const recoveryKeys = readRecoveryKeys(recoveryKeyFile);
  const session = await RescueSession.open(data, { masterKeys, recoveryKeys });
  if (wish === null) await list(session, json);
  else {
    for (const { folder, refusal } of session.folders) {
      if (refusal !== "") sayNote(`the data in ${folder} cannot be read: ${refusal}`);
    }
    const volume = await session.openVolume(session.find(wish.volume), wish);
    if ("to" in wish.target) await copy(session, volume, wish.target.to, json);
    else await serve(session, volume, wish.target.portal);
  }
  await session.close();
}

async function list(session: RescueSession, json: boolean): Promise<void> {
  const { bricks, folders } = session;
  const volumes: VolumeFindings[] = [];
  for (const record of bricks.volumes) {
    // Listing a volume needs no key.
    const volume = bricks.volume(record);
    volumes.push(findingsOf(session, volume, await scan(volume)));
  }
  const { stateFault } = bricks;
  if (stateFault !== null || !volumes.every(isAllThere)) process.exitCode = exitCode.unhealthy;
  if (json) {
    printJson({ clusterId: bricks.state.clusterId, stateFault, folders, volumes });
    return;
  }
  const parts = [foldersText(folders), volumesText(volumes)];
  parts.push(...freshnessTexts(volumes, session.written));
  if (volumes.some(({ dataBytes }) => dataBytes > 0)) parts.push(unreadText);
  if (stateFault !== null) parts.push(stateFaultText(stateFault));
  if (volumes.some(({ isLost }) => isLost)) parts.push(lostVolumesText);
  process.stdout.write(`${parts.join("\n\n")}\n`);
}

async function copy(
  session: RescueSession,
  volume: StoppedVolume,
  to: Destination,
  json: boolean,
): Promise<void> {
  const { record } = volume;
  const { foundBytes: totalBytes } = await scan(volume);
  const findings: Findings = { foundBytes: 0, missing: [] };
  let beforeBytes = 0;
  const timer = setInterval(() => {
    const { foundBytes } = findings;
    const bytesPerSecond = ((foundBytes - beforeBytes) * 1000) / progressEveryMs;
    beforeBytes = foundBytes;
    const leftBytes = Math.max(0, totalBytes - foundBytes);
    const progress = progressOf(foundBytes, leftBytes, bytesPerSecond);
    sayLine(`${record.name}: ${progressText(progress)}`, process.stderr);
  }, progressEveryMs);
  try {
    const writeRaw = (target: RawTarget) => writeVolume(volume, target, findings);
    const disk = { sizeBytes: volume.sizeBytes, dataBytes: async () => totalBytes, writeRaw };
    await writeDisk({ note: sayNote }, disk, to);
  } finally {
    clearInterval(timer);
  }
  const found = findingsOf(session, volume, findings);
  const { stateFault } = session.bricks;
  if (json) printJson({ file: resolve(to.file), stateFault, ...found });
  else {
    const [place, stream] =
      to.file === "-" ? ["the output", process.stderr] : [to.file, process.stdout];
    const done = `${record.name} is in ${place}.`;
    stream.write(`${[done, ...completenessOf(session, found)].join("\n")}\n`);
  }
  if (!isAllThere(found)) process.exitCode = exitCode.unhealthy;
}

/** Serves the volume over iSCSI until the program is stopped. */
async function serve(session: RescueSession, volume: StoppedVolume, listen: string): Promise<void> {
  const { record } = volume;
  const found = findingsOf(session, volume, await scan(volume));
  if (!isAllThere(found)) process.exitCode = exitCode.unhealthy;
  const served = new ReadOnlyVolume(volume);
  const directory = {
    list: () => [served.info],
    open: (name: string) => (name === record.name ? served : undefined),
    portals: () => [],
  };
  const portal = await startPortal({
    listen,
    announce: listen,
    tag: targetPort,
    directory,
    authority: openAuthority(directory),
    log: (line) => sayLine(line, process.stderr),
  });
  const target = targetNameOf(record.name);
  const lines = completenessOf(session, found);
  const how = "Mount it read-only. Ctrl-C ends this.";
  lines.push(`${record.name} is at ${portal.address}, target ${target}. ${how}`);
  process.stdout.write(`${lines.join("\n")}\n`);
  await new Promise<void>((done) => {
    onStop = done;
  });
  await portal.close();
}

function completenessOf({ bricks, written }: RescueSession, found: VolumeFindings): string[] {
  const { stateFault } = bricks;
  const texts = [findingsText(found, written)];
  if (stateFault !== null) texts.push(stateFaultText(stateFault));
  if (found.isLost) texts.push(lostVolumesText);
  return texts;
}

/** Finds the volume's present and missing ranges from metadata, without reading the data. */
function scan(volume: StoppedVolume): Promise<Findings> {
  return walkVolume(volume, async (grain) => volume.look(grain));
}

function findingsOf(
  session: RescueSession,
  volume: StoppedVolume,
  { foundBytes: dataBytes, missing }: Findings,
): VolumeFindings {
  const { sizeBytes } = volume;
  const { name, uuid, keyDomain } = volume.record;
  const { bricks } = session;
  const isDeleted = bricks.isDeleted(uuid);
  const isEncrypted = keyDomain !== undefined;
  const freshness = bricks.freshnessOf(volume);
  const snapshots = session.snapshotsOf(volume.record).map(({ name, id, takenMs }) => {
    return { name, id, takenMs };
  });
  const isLost = bricks.isLost(volume.record);
  const described = { name, uuid, sizeBytes, isDeleted, isEncrypted, isLost, snapshots };
  return { ...described, dataBytes, missing, freshness };
}

function printJson(value: unknown): void {
  process.stdout.write(`${JSON.stringify(value, null, 2)}\n`);
}
