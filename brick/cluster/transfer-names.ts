/**
 * An import or export works on a temporary volume, whose name ends in the first digits of its uuid.
 * No name that a person chooses does that, so the volume needs no other mark.
 */

const transferKinds = ["import", "export"] as const;
export type TransferKind = (typeof transferKinds)[number];

/** How the name of the temporary volume with this uuid ends. */
export function transferSuffix(kind: TransferKind, uuid: string): string {
  return `.${kind}-${uuid.slice(0, 8)}`;
}

export function isTransferName(name: string, uuid: string): boolean {
  return transferKinds.some((kind) => name.endsWith(transferSuffix(kind, uuid)));
}
