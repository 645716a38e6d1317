import { useEffect, useState } from "preact/hooks";
import type { AdminFault } from "../../../api/api.ts";

/** The lists whose last load failed. The frame tells of them, so no page can forget to. */

const faults = new Map<object, AdminFault>();
let onChange = () => {};

/** `list` stands for one use of a list. A null fault ends its entry. */
export function noteLoad(list: object, fault: AdminFault | null): void {
  if (fault === null && !faults.has(list)) return;
  if (fault === null) faults.delete(list);
  else faults.set(list, fault);
  onChange();
}

/** The first of these faults, or null. */
export function useLoadFault(): AdminFault | null {
  const [fault, setFault] = useState<AdminFault | null>(null);
  useEffect(() => {
    onChange = () => setFault(faults.values().next().value ?? null);
    onChange();
  }, []);
  return fault;
}
