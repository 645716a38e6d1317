import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of how a volume gets more copies, or fewer. */
export const protectionMutants: readonly Mutant[] = [
  ...inFile("test/sim/volumes/protect.test.ts", [
    {
      name: "repair does not look again when a volume wants more copies",
      file: "brick/upkeep/repair/raise-plan.ts",
      text: "copiesMade !== undefined",
      instead: "copiesMade === 0",
      scenario: "raising a volume to three copies completes although the copying brick crashes",
    },
  ]),
  ...inFile("control/state/volumes/protection.test.ts", [
    {
      name: "snapshots keep the copies that their volume had",
      file: "control/state/volumes/volume-commands.ts",
      text: "Object.hasOwn(snapshot.volumes, uuid) ? { ...snapshot } : snapshot,",
      instead: "snapshot,",
      scenario: "snapshots of the volume get as many copies as it does",
    },
  ]),
  ...inFile("brick/cluster/branches.test.ts", [
    {
      name: "redundancy: only known snapshots keep a volume's copies",
      file: "brick/cluster/branches.ts",
      text: "if (isOwn) return { ...wanted, generations: null };",
      instead: "",
      scenario:
        "a clone's copies count for the version that it reads, and a volume's for all of its own",
    },
  ]),
  ...inFile("test/sim/rules/own-copies.test.ts", [
    {
      name: "redundancy: a clone's copies apply to all data of its source",
      file: "brick/cluster/placement/redundancy.ts",
      text: "branch, record.value.generation, lastReaderOf(record))",
      instead: "branch, 0, liveGeneration)",
      scenario: "a chunk keeps a clone's copies, whichever other records name it",
    },
    {
      name: "redundancy: past records lose a clone's copies",
      file: "brick/cluster/placement/redundancy.ts",
      text: "branch, record.value.generation, lastReaderOf(record))",
      instead: "branch, record.generation || record.value.generation, liveGeneration)",
      scenario: "a chunk keeps a clone's copies, whichever other records name it",
    },
    {
      name: "redundancy: EXTENDED COPY refers to chunks with too few copies",
      file: "brick/volume/gateway/copy-carrier.ts",
      text: "!canReferTo(state, record, bricksOf(chunk))",
      instead: "false",
      scenario: "EXTENDED COPY from a volume with fewer copies answers with all of the target's",
    },
  ]),
  ...inFile("test/sim/rules/raises.test.ts", [
    {
      name: "redundancy: deferred copies count as made",
      file: "control/membership/membership.ts",
      text: " && !isRaiseDeferred(state, volume)",
      instead: "",
      scenario: "data that wait for a code keep their copies, and hold up no drain",
    },
  ]),
  ...inFile("test/sim/api/fit.test.ts", [
    {
      name: "fit: a clone of a snapshot is not checked",
      file: "control/api/snapshots/point-in-time.ts",
      text: "await checkFormFits(admin, source, command);",
      instead: "",
      scenario: "each request that cannot fit is refused with the figures",
    },
    {
      name: "fit: a drain ignores other drains",
      file: "control/api/space/space-needs.ts",
      text: "sumOf(running, ({ growBytes }) => growBytes) - comingBytes(facts)",
      instead: "sumOf(running, ({ growBytes }) => growBytes)",
      scenario: "a second drain counts what the first has yet to move",
    },
  ]),
];
