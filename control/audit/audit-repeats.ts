import type { AuditEntry } from "../api/resources/audit-resources.ts";
import { timeOf } from "../api/resources/fields.ts";

/**
 * A refused request costs its sender nothing, and a backup program reads a snapshot in thousands of
 * requests. So only the first of equal requests gets an entry at once, and one more entry counts
 * its repeats. A caller that varies its requests uses up a daily allowance of entries, after which
 * its requests are only counted. What operators and admins change always gets an entry of its own.
 */

/** An entry before the log has stamped it. */
export type AuditDraft = Omit<AuditEntry, "id" | "at" | "brick">;

/** Repeats are counted for this long. */
export const gatherMs = 10 * 60_000;
/** The daily allowances at one brick. Each address of a stranger counts as one caller. */
export const entriesPerCallerMax = 100;
export const strangerEntriesMax = 300;
/** The most requests whose repeats are counted at once. Further ones get an entry each time. */
const watchedMax = 4096;
const dayMs = 24 * 3_600_000;
const allStrangers = "strangers";

interface Repeats {
  readonly draft: AuditDraft;
  count: number;
  firstMs: number;
}

export class AuditRepeats {
  readonly #repeats = new Map<string, Repeats>();
  /** Today's number of entries, by caller. */
  readonly #spent = new Map<string, number>();
  #day = 0;

  /** Returns true if the request needs an entry now. Otherwise it is counted. */
  admit(draft: AuditDraft, wallMs: number): boolean {
    const { who, role, project, action, outcome } = draft;
    if (isManager(draft) && outcome === "ok" && action.startsWith("POST ")) return true;
    const day = Math.floor(wallMs / dayMs);
    if (day !== this.#day) this.#spent.clear();
    this.#day = day;
    const key = JSON.stringify(draft);
    if (this.#repeats.has(key)) this.#count(draft, wallMs);
    else if (this.#hasAllowance(draft)) {
      this.#spend(draft);
      if (this.#repeats.size < watchedMax) this.#repeats.set(key, { draft, count: 0, firstMs: 0 });
      return true;
    } else {
      this.#count(
        {
          ...(role && { who, role }),
          ...(project && { project }),
          action: otherRequests,
          outcome: "various",
        },
        wallMs,
      );
    }
    return false;
  }

  /** Returns one entry for each request that was counted, and begins anew. */
  takeCounts(): AuditDraft[] {
    const counted = [...this.#repeats.values()].filter(({ count }) => count > 0);
    this.#repeats.clear();
    return counted.map(({ draft, count, firstMs }) => {
      if (draft.action !== otherRequests) this.#spend(draft);
      return { ...draft, count, firstAt: timeOf(firstMs) };
    });
  }

  #count(draft: AuditDraft, wallMs: number): void {
    const key = JSON.stringify(draft);
    const repeats = this.#repeats.get(key) ?? { draft, count: 0, firstMs: 0 };
    if (repeats.count === 0) repeats.firstMs = wallMs;
    repeats.count += 1;
    this.#repeats.set(key, repeats);
  }

  #hasAllowance(draft: AuditDraft): boolean {
    return allowancesOf(draft).every(([caller, most]) => (this.#spent.get(caller) ?? 0) < most);
  }

  #spend(draft: AuditDraft): void {
    for (const [caller] of allowancesOf(draft)) {
      this.#spent.set(caller, (this.#spent.get(caller) ?? 0) + 1);
    }
  }
}

const otherRequests = "other requests";

function isManager({ role }: AuditDraft): boolean {
  return role === "operator" || role === "admin";
}

/** A request that has read or may have changed something needs no allowance. */
function allowancesOf(draft: AuditDraft): [caller: string, entriesMax: number][] {
  const { who = "", role, from = "", outcome } = draft;
  if (isManager(draft) && ["ok", "unavailable", "failed"].includes(outcome)) return [];
  if (role !== undefined) return [[who, entriesPerCallerMax]];
  return [
    [from, entriesPerCallerMax],
    [allStrangers, strangerEntriesMax],
  ];
}
