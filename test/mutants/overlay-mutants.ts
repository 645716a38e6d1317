import { inFile, type Mutant } from "./mutant.ts";

/** Bugs in the merge of an overlay table, in a catch-up, a recovery or a rescue. */
export const overlayMutants: readonly Mutant[] = [
  ...inFile("brick/map/replica/backup-replica.slow.test.ts", [
    {
      name: "overlay merge: a recovery stops after one step",
      file: "brick/map/replica/recovery.ts",
      text: "while (after !== null);",
      instead: "while (false);",
      scenario: "a replica that leads a recovery merges all of its own large overlay",
    },
    {
      name: "overlay merge: a half-merged table passes for the older one",
      file: "brick/map/replica/recovery.ts",
      text: "if (mergedOp !== undefined)",
      instead: "if (false)",
      scenario: "a merge that a power cut has ended is completed, and passes for no older table",
    },
    {
      name: "overlay merge: each step starts from the first key",
      file: "brick/map/replica/backup-replica.ts",
      text: "overlayIncarnation, role.mergedTo)",
      instead: "overlayIncarnation, null)",
      scenario: "a large overlay is merged in one pass, with what changes behind the cursor",
    },
    {
      name: "overlay merge: changes behind the cursor are lost",
      file: "brick/map/replica/apply-entry.ts",
      text: "if (isMerging)",
      instead: "if (false)",
      scenario: "a large overlay is merged in one pass, with what changes behind the cursor",
    },
    {
      name: "overlay merge: merged records leave the overlay",
      file: "brick/map/replica/apply-entry.ts",
      text: "  return next;",
      instead:
        '  for (const key of entries) table.put("overlay", shard, incarnation, key, null);\n  return next;',
      scenario: "a recovery gets all of a half-merged overlay",
    },
    {
      name: "overlay merge: a replica's first overlay is never removed",
      file: "brick/map/replica/replica.ts",
      text: 'if (kind === "base") return incarnation === metadata.incarnation;',
      instead: "if (incarnation === metadata.incarnation) return true;",
      scenario: "a new replica's overlay is removed once it is merged",
    },
    {
      name: "overlay merge: a replica joins a view before the checkpoint",
      file: "brick/map/map-service.ts",
      text: " || (replica.isSavingMerge && !isSameView)",
      instead: "",
      scenario: "a new view and a power cut before a merge is saved leave no hole in the log",
    },
    {
      name: "overlay merge: a replica reports to a recovery before the checkpoint",
      file: "brick/map/map-service.ts",
      text: "if (replica.isSavingMerge) return null;",
      instead: "",
      scenario: "a recovery and a power cut before a merge is saved leave no hole in the log",
    },
    {
      name: "overlay merge: a replica leaves its view during the checkpoint",
      file: "brick/map/map-service.ts",
      text: "isSavingMerge && !isSameView",
      instead: "isSavingMerge",
      scenario: "a replica keeps its view while it saves a merge, and then joins the next",
    },
    {
      name: "overlay merge: a replica misses the view that began during the checkpoint",
      file: "brick/map/replica/replica.ts",
      text: "replica.effects.rejoin(replica);",
      instead: "",
      scenario: "a replica keeps its view while it saves a merge, and then joins the next",
    },
    {
      name: "overlay merge: it ends without space for the checkpoint",
      file: "brick/map/replica/backup-replica.ts",
      text: " || !effects.mayCheckpoint()",
      instead: "",
      scenario: "a replica without space for a checkpoint still joins views, and merges later",
    },
  ]),
  ...inFile("brick/rescue/merged-shard.test.ts", [
    {
      name: "overlay merge: a rescue overlooks lost records",
      file: "brick/rescue/stopped-map.ts",
      text: " && table.incarnation > indexedTo",
      instead: "",
      scenario: "a grain is unknown if the overlay that completes it has lost its record",
    },
    {
      name: "overlay merge: a rescue trusts an overlay in a truncated index",
      file: "brick/rescue/opened-index.ts",
      text: "of overlaysOf(state.metadata)",
      instead: "of []",
      scenario: "a grain is unknown if the overlay that completes it has lost its record",
    },
  ]),
];
