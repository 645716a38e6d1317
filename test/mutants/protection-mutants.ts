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
  ...inFile("brick/upkeep/gc/gc.test.ts", [
    {
      name: "surplus copies wait for the next garbage",
      file: "brick/upkeep/gc/gc.ts",
      text: 'this.#reclaim(state.gcEpoch + (release === "surplus" ? 1 : 0));',
      instead: "this.#reclaim(state.gcEpoch);",
      scenario: "a lower copy count requests three urgent epochs, one more than a rollback",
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
      name: "redundancy: copies never go straight to fragments",
      file: "brick/upkeep/repair/raise-plan.ts",
      text: "extent.dataFragments === dataFragments",
      instead: "!extent.dataFragments",
      scenario: "at 70 %, data go from two copies straight to 4+2 while a host writes",
    },
    {
      name: "redundancy: primaries ask a pinned brick to fill its last tenth",
      file: "brick/cluster/placement/pins.ts",
      text: 'isPinOpen(state, pin) && mayTake(brickOf(state, pin), "background")',
      instead: "isPinOpen(state, pin)",
      scenario: "a pinned copy that does not fit leaves hosts their space",
    },
    {
      name: "redundancy: a pinned copy fills its brick",
      file: "brick/upkeep/copies/pin-row.ts",
      text: 'urgency: "raise"',
      instead: 'urgency: "repair"',
      scenario: "a pinned brick keeps space for hosts although its reports lag",
    },
    {
      name: "redundancy: the way back from a code fills the bricks",
      file: "brick/upkeep/rewrite/new-chunks.ts",
      text: "!isGrowing ||",
      instead: "true ||",
      scenario: "the way back from a code leaves hosts their space, and can be given up",
    },
    {
      name: "uneven: one nearly full brick stops the way back from a code",
      file: "brick/upkeep/rewrite/new-chunks.ts",
      text: 'mayTake(brickOf(state, brick), "background")',
      instead: 'Object.values(state.bricks).every((it) => mayTake(it, "background"))',
      scenario: "a form that takes more space goes around a nearly full brick",
    },
    {
      name: "uneven: a brick stays nearly full when its pin ends",
      file: "control/state/bricks/growth.ts",
      text: "takesNew(brick) && !brick.rebalancing",
      instead: "false",
      scenario: "a brick that a pinned copy has filled gives data away when the pin ends",
    },
    {
      name: "uneven: rebalancing waits for a drain that waits for it",
      file: "brick/upkeep/copies/balance-row.ts",
      text: "isAwaited && !job.isRepairing",
      instead: "false",
      scenario: "rebalancing makes the space that a drain waits for",
    },
    {
      name: "redundancy: data get further copies before they are coded",
      file: "brick/upkeep/repair/raise-plan.ts",
      text: "if (isLeftToCoder(extent))",
      instead: "if (false)",
      scenario: "data that wait for a code keep their copies, and hold up no drain",
    },
    {
      name: "redundancy: the coder raises only cold data",
      file: "brick/upkeep/rewrite/coder.ts",
      text: "isAllCold || isRaised",
      instead: "isAllCold",
      scenario: "data that wait for a code keep their copies, and hold up no drain",
    },
    {
      name: "redundancy: deferred copies count as made",
      file: "control/membership/membership.ts",
      text: " && !isRaiseDeferred(state, volume)",
      instead: "",
      scenario: "data that wait for a code keep their copies, and hold up no drain",
    },
    {
      name: "redundancy: primaries plan further copies on nearly full bricks",
      file: "brick/upkeep/repair/raise-plan.ts",
      text: '(brick) => mayTake(brickOf(state, brick), "background")',
      instead: "() => true",
      scenario: "third copies that do not fit leave hosts their space, until a brick is added",
    },
    {
      name: "redundancy: a brick takes further copies until it is full",
      file: "brick/upkeep/repair/copy-service.ts",
      text: "leftBytes < freeShareMin * capacityBytes",
      instead: "false",
      scenario: "third copies leave hosts their space although the bricks' reports lag",
    },
  ]),
  ...inFile("control/state/volumes/protection.test.ts", [
    {
      name: "redundancy: the copies of snapshots never count as made",
      file: "control/state/volumes/volume-commands.ts",
      text: "done(withNewPlacement(state, rest))",
      instead: "done(withVolume(state, rest))",
      scenario: "snapshots of the volume get as many copies as it does",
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
      name: "fit: deduplicated data count in full",
      file: "control/api/space/space-needs.ts",
      text: "Math.min(storedBytes, usedBytes - storedBy(sizes, others))",
      instead: "storedBytes",
      scenario: "what adds little or nothing is accepted, and so are a repeat and the way back",
    },
    {
      name: "fit: a drain ignores other drains",
      file: "control/api/space/space-needs.ts",
      text: "sumOf(running, ({ growBytes }) => growBytes) - comingBytes(facts)",
      instead: "sumOf(running, ({ growBytes }) => growBytes)",
      scenario: "a second drain counts what the first has yet to move",
    },
  ]),
  ...inFile("test/sim/upkeep/deep-queue.test.ts", [
    {
      name: "fit: a gateway sends all its chunks to throttled bricks at once",
      file: "brick/volume/chunks/store-window.ts",
      text: "hasRoom || isExempt",
      instead: "true",
      scenario: "a gateway stores only a few chunks at a time while a brick is short of space",
    },
  ]),
];
