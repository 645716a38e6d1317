import { volumeName } from "../../../control/state/values.ts";
import { CsiError, quoted, required } from "../csi-error.ts";
import { hashOf } from "../request-hash.ts";

/** The controller keeps no state: what it must know again is in names and labels at the cluster. */

export const labelKeys = {
  /** The name that the caller gave, if END's name differs. */
  name: "csi/name",
  /** A hash of the request that made the volume, to tell a repeat from another request. */
  request: "csi/request",
  /** The CSI id of the snapshot or volume that a volume was cloned from. */
  source: "csi/source",
  /** Marks a snapshot that was made as a group, even if of one volume. */
  group: "csi/group",
  /** When `endisk claim undelete` brought the volume back, in ISO 8601. */
  undeleted: "csi/undeleted",
  /** Marks a volume that the driver has not made, such as a restored one, once a pod has it. */
  published: "csi/published",
} as const;

const nameBytesMax = 128;
/** CSI, CreateVolumeRequest.name: control characters other than common white space are banned. */
const bannedCharacter = /(?![\t\n\r])\p{Cc}/u;

/**
 * END's name for a volume or snapshot, and the label that keeps the caller's name if they differ.
 * Kubernetes' own names stay. Any other becomes a hash, since END may forbid or reserve it.
 */
export function namingOf(project: string, name: string) {
  if (Buffer.byteLength(required("name", name)) > nameBytesMax || bannedCharacter.test(name)) {
    const rule = `at most ${nameBytesMax} bytes, without control characters`;
    throw new CsiError("INVALID_ARGUMENT", `name ${quoted(name)} must have ${rule}`);
  }
  const isKept =
    /^(?:pvc|snapshot|groupsnapshot)-/.test(name) && volumeName.safeParse(name).success;
  if (isKept) return { name, labels: {} };
  return { name: `csi-${hashOf(project, name)}`, labels: { [labelKeys.name]: name } };
}
