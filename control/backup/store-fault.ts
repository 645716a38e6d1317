import { StoreError, type StoreFault } from "../../brick/backup/store/backup-store.ts";
import type { AdminFaultCode } from "../api/api.ts";

/**
 * What went wrong with a repository, for people. A folder may be there on the machine of one brick
 * and not on that of another, so the text names the brick that looked.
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

/** What work on backups has failed of. Whatever is not the store's fault may pass by itself. */
export function faultCodeOf(error: unknown): AdminFaultCode {
  return error instanceof StoreError ? codes[error.fault] : "unavailable";
}
