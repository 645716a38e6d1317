/** Each volume is LUN 0 of a target of its own, which is named after it. */

const namePrefix = "iqn.2026-11.endisk:";

export function targetNameOf(volumeName: string): string {
  return namePrefix + volumeName;
}

/** The name of the target's volume, or undefined if it is not a volume's target. */
export function volumeNameOf(targetName: string): string | undefined {
  return targetName.startsWith(namePrefix) ? targetName.slice(namePrefix.length) : undefined;
}
