import { StoreError } from "./backup-store.ts";

const nameBytesMax = 512;

/**
 * Whether this is a valid object name. No part may begin with ".", so that no name escapes a
 * folder, and none may contain "~", which marks a store's internal files.
 */
export function isObjectName(name: string): boolean {
  return name.length <= nameBytesMax && /^(?!\.)[\w.-]+(?:\/(?!\.)[\w.-]+)*$/.test(name);
}

export function requireObjectName(name: string): void {
  if (isObjectName(name)) return;
  throw new StoreError("wrong", `${JSON.stringify(name)} cannot be the name of an object`);
}

/** Compares names in byte order, as stores list them. For ASCII, JavaScript's order is the same. */
export function compareNames(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
