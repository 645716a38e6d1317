import { createPrivateKey, type KeyObject } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { parseVersioned, unreadableText, withVersion } from "../../../brick/format-versions.ts";
import { attachGrant } from "../../../control/api/attach-protocol.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { type HostMachine, removeDraft, replaceFile } from "../../linux/attach/host-machine-io.ts";
import { namesAt } from "../../linux/optional-files-io.ts";
import { type RunProgram, runProgram } from "../../linux/run-program-io.ts";
import { type NodeIdentity, newPrivateKey, publicKeyOf } from "../publication.ts";

/**
 * What the node plugin keeps in its state folder: the node's key, and a record for each volume.
 * Most calls name only a volume and a path, so the record leads from the volume's id to its disk.
 * It is written before the first login and removed after the last logout. It says what was
 * intended; only the kernel says what is connected and mounted.
 */

export interface NodeDeps {
  /** The node itself, whose open-iscsi and multipath-tools are used. */
  readonly host: HostMachine;
  /** Runs a program of the plugin's own image. */
  readonly run: RunProgram;
  /** A file with the bricks' present API addresses, with commas between. */
  readonly apiFile?: string | undefined;
  readonly stateFolder: string;
  readonly identity: NodeIdentity;
  readonly privateKey: KeyObject;
  /** How often each file system is trimmed; null for never. */
  readonly trimEveryMs: number | null;
  log(line: string): void;
}

const volumeRecord = z.object({
  id: z.string(),
  /** The publication's credentials. No other publication has the same secret. */
  initiator: z.string(),
  secret: z.string(),
  /** With the chosen portals only. */
  grant: attachGrant.refine(({ portals }) => portals.length > 0),
  stagingPath: z.string(),
  format: z.enum(["block", "ext4", "xfs"]),
  isReadOnly: z.boolean(),
  /** A hash of the volume capability, whose mount flags may be secret. */
  useHash: z.string(),
  /** False while staging or unstaging is incomplete. A reboot does not reset it. */
  isStaged: z.boolean(),
  /** When its last trim ended. Absent if there was none since the staging. */
  trimmedAtMs: z.number().optional(),
  /** The paths at which the volume may be published, each noted before it is mounted. */
  targets: z.array(z.object({ path: z.string(), isReadOnly: z.boolean(), useHash: z.string() })),
});
export type VolumeRecord = z.infer<typeof volumeRecord>;

/** Opens the state folder. The first start makes it, and the node's key. */
export function openNode(
  name: string,
  given: Pick<NodeDeps, "host" | "stateFolder" | "trimEveryMs" | "log">,
): NodeDeps {
  const { stateFolder } = given;
  mkdirSync(join(stateFolder, "volumes"), { recursive: true, mode: 0o700 });
  const keyPath = join(stateFolder, "node.key");
  if (!existsSync(keyPath)) {
    savePrivately(keyPath, String(newPrivateKey().export({ type: "pkcs8", format: "pem" })));
  }
  const privateKey = parseFile(keyPath, createPrivateKey);
  const identity = { name, publicKey: publicKeyOf(privateKey) };
  return { ...given, run: runProgram, identity, privateKey };
}

function pathOf({ stateFolder }: NodeDeps, id: string): string {
  return join(stateFolder, "volumes", `${id}.json`);
}

export function recordedIds({ stateFolder }: NodeDeps): string[] {
  return namesAt(join(stateFolder, "volumes")).flatMap(
    (name) => /^([^.]+)\.json$/.exec(name)?.[1] ?? [],
  );
}

/** Null if nothing of the volume is on this node. */
export function readRecord(deps: NodeDeps, id: string): VolumeRecord | null {
  const path = pathOf(deps, id);
  // The id in a record names the file that is later replaced and removed.
  const schema = volumeRecord.refine((record) => record.id === id);
  if (!existsSync(path)) return null;
  return parseFile(path, (text) => schema.parse(parseVersioned("CSI volume record", text, path)));
}

export function saveRecord(deps: NodeDeps, record: VolumeRecord): VolumeRecord {
  const text = JSON.stringify(withVersion("CSI volume record", record), null, 2);
  savePrivately(pathOf(deps, record.id), `${text}\n`);
  return record;
}

/** Also removes the draft of a record, which holds the secret too. */
export function forgetRecord(deps: NodeDeps, id: string): void {
  removeDraft({ root: "/" }, pathOf(deps, id));
  rmSync(pathOf(deps, id), { force: true });
}

function savePrivately(path: string, text: string): void {
  replaceFile({ root: "/" }, path, text, { mode: 0o600 });
}

/** A parser's own message could quote the secret. */
function parseFile<Value>(path: string, parse: (text: string) => Value): Value {
  const text = readFileSync(path, "utf8");
  try {
    return parse(text);
  } catch (error) {
    const damaged = `${path} is damaged; remove it, and reboot the node`;
    throw new CommandError(exitCode.failed, unreadableText(error, damaged));
  }
}
