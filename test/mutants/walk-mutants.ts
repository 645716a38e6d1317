import { inFile, type Mutant } from "./mutant.ts";

/** Bugs in the walk of the map, and in what it feeds. */
export const walkMutants: Mutant[] = [
  ...inFile("brick/upkeep/walk/read-page.test.ts", [
    {
      name: "walk: a page is used although a checkpoint has overtaken its read",
      file: "brick/upkeep/walk/read-page.ts",
      text: "if (table.storedVersion !== storedVersion) continue;",
      instead: "",
      scenario: "a page has the changes that a checkpoint wrote while it was being read",
    },
    {
      name: "walk: a short page ends the shard",
      file: "brick/map/table/map-table.ts",
      text: "return { entries, next: until };",
      instead: "return { entries, next: null };",
      scenario: "pages hold all records, stored or changed, and never block the thread",
    },
  ]),
  ...inFile("brick/upkeep/walk/map-walk.test.ts", [
    {
      name: "walk: a primary that has missed a view keeps its walks",
      file: "brick/map/replica/primary.ts",
      text: "metadata.accepted === view.view - 1 ? replica.role : null;",
      instead: "replica.role;",
      scenario: "a walk outlasts a new view, unless this brick has not led the view before",
    },
    {
      name: "walk: a good page hides the error of the page before",
      file: "brick/upkeep/walk/map-walk.ts",
      text: "noteError(text, null, String(replica.shard))",
      instead: "noteError(text)",
      scenario:
        "a job stays failing after its good pages, until the failed work is done or obsolete",
    },
    {
      name: "walk: a page that a job has not finished is skipped",
      file: "brick/upkeep/walk/map-walk.ts",
      text: "!(await lane.job.visit(page))",
      instead: "(await lane.job.visit(page)) === null",
      scenario: "a page that a job has not finished is read again",
    },
  ]),
  ...inFile("brick/map/snapshots.test.ts", [
    {
      name: "walk: only the first of an entry's hints for a record is applied",
      file: "brick/map/replica/apply-entry.ts",
      text: "same.reduce(",
      instead: "same.slice(0, 1).reduce(",
      scenario: "one entry relocates several chunks of one record, on every replica",
    },
  ]),
];
