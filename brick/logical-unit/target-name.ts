/** Each volume is LUN 0 of a target of its own, which is named after it. */

const namePrefix = "iqn.2026-11.endisk:";

export function targetNameOf(volumeName: string): string {
  return namePrefix + volumeName;
}

/** undefined if the target is not that of a volume. */
export function volumeNameOf(targetName: string): string | undefined {
  return targetName.startsWith(namePrefix) ? targetName.slice(namePrefix.length) : undefined;
}
