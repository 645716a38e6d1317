import type { ResourceProblem } from "../api/resources/fields.ts";
import { severities } from "../state/events.ts";
import { type Concerns, ofEverything } from "./concerns.ts";
import type { Finding } from "./health-input.ts";
import { meaningOf, problemSeverity } from "./problem-codes.ts";

/** The most problems that one resource lists. `endisk status` has them all. */
const listedMax = 8;
/**
 * A problem of more resources than this is listed by its general meaning. Its own text may count
 * bytes, and each new count would send thousands of volumes to every dashboard again.
 */
const detailedMax = 100;

interface Entry {
  /** The number of the problem that its finding is a part of. */
  readonly cause: number;
  readonly rank: number;
  readonly shown: ResourceProblem;
}

/** Finds the problems of one resource, at a cost that does not grow with the number of others. */
export class ProblemIndex {
  readonly #entries = new Map<string, Map<string | number, Entry[]>>();

  /** Each group has a cause, and then its effects. */
  constructor(groups: readonly (readonly Pick<Finding, "code" | "what" | "concerns">[])[]) {
    for (const [cause, findings] of groups.entries()) {
      for (const { code, what, concerns } of findings) {
        const severity = problemSeverity[code];
        for (const [kind, keys] of keysByKind(concerns)) {
          const shown = {
            code,
            severity,
            what: keys.length > detailedMax ? meaningOf(code) : what,
          };
          this.#add(kind, keys, { cause, rank: severities.indexOf(severity), shown });
        }
      }
    }
  }

  #add(kind: string, keys: readonly (string | number)[], entry: Entry): void {
    const byKey = this.#entries.get(kind) ?? new Map<string | number, Entry[]>();
    this.#entries.set(kind, byKey);
    for (const key of keys) {
      if (byKey.get(key)?.push(entry) === undefined) byKey.set(key, [entry]);
    }
  }

  /** The worst first. Each cause is listed once, by the worst that it does to these resources. */
  about(resources: Concerns): ResourceProblem[] | undefined {
    const entries = keysByKind({ ...resources, ...ofEverything }).flatMap(([kind, keys]) =>
      keys.flatMap((key) => this.#entries.get(kind)?.get(key) ?? []),
    );
    if (entries.length === 0) return undefined;
    const worst = new Map<number, ResourceProblem>();
    for (const { cause, shown } of entries.sort((a, b) => b.rank - a.rank)) {
      if (!worst.has(cause) && worst.size < listedMax) worst.set(cause, shown);
    }
    return [...worst.values()];
  }
}

function keysByKind(concerns: Concerns): [string, readonly (string | number)[]][] {
  return Object.entries(concerns);
}
