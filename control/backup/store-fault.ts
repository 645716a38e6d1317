import { StoreError, type StoreFault } from "../../brick/backup/store/backup-store.ts";
import type { AdminFaultCode } from "../api/api.ts";

/**
 * Describes a repository's error for the operator. A folder may exist on one brick's machine and
 * not on another's, so for a folder the text names the brick.
 */
export function storeFaultText(error: unknown, address: string, brick: number): string {
  const message = error instanceof Error ? error.message : String(error);
  return address.startsWith("/") ? `brick ${brick} says: ${message}` : message;
}

const codes: Record<StoreFault, AdminFaultCode> = {
  unreachable: "unavailable",
  denied: "refused",
  full: "no_space",
  locked: "conflict",
  unsupported: "conflict",
  wrong: "invalid",
};

/** Maps a worker's error to an API fault code. Anything but a StoreError may be transient. */
export function faultCodeOf(error: unknown): AdminFaultCode {
  return error instanceof StoreError ? codes[error.fault] : "unavailable";
}
