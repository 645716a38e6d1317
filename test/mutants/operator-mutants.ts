import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant stops or misleads an operator who has done nothing wrong. */
export const operatorMutants: readonly Mutant[] = [
  ...inFile("tools/endisk/client/find-cluster.test.ts", [
    {
      name: "operator: a restart adds bricks to a small cluster",
      file: "tools/endisk/commands/bricks/up-plan.ts",
      text: "isNew ? Math.max(bricksDefault, last) : last",
      instead: "Math.max(bricksDefault, last)",
      scenario: "without --bricks, `endisk up` adds no bricks to a cluster that it finds",
    },
    {
      name: "operator: an old copy of the secret seems to work",
      file: "tools/endisk/client/find-cluster-io.ts",
      text: "isCopy ? secretIn([folder]) : null",
      instead: "secretIn([])",
      scenario: "a copy of the secret that --data names is the only one tried, even beside a brick",
    },
  ]),
  ...inFile("tools/endisk/client/restore-file.test.ts", [
    {
      name: "operator: a restore overwrites its recovery file",
      file: "tools/endisk/transfer/destination-io.ts",
      text: "target.dev === source.dev && target.ino === source.ino",
      instead: "file === input",
      scenario: "a restore overwrites a file only if told to, and never the recovery file",
    },
  ]),
  ...inFile("control/api/api.test.ts", [
    {
      name: "operator: a command that timed out seems to have failed",
      file: "control/api/uncertain.ts",
      text: "The command may have been carried out, or may still be: look at",
      instead: "Look at",
      scenario: "a change goes to the next brick only if the first has certainly done nothing",
    },
  ]),
  ...inFile("test/sim/volumes/round-trip.test.ts", [
    {
      name: "operator: a time's milliseconds are dropped",
      file: "control/api/read-time.ts",
      text: '(fraction ?? "").padEnd(3, "0").slice(0, 3);',
      instead: '"000";',
      scenario: "a time with milliseconds is read exactly, by the command line and by the API",
    },
    {
      name: "operator: a time in whole seconds misses the snapshot of that second",
      file: "control/api/read-time.ts",
      text: "fraction === undefined ? ms + 999 : ms",
      instead: "ms",
      scenario: "a point in time given in whole seconds includes all of that second",
    },
  ]),
  ...inFile("test/sim/verbs/rename.test.ts", [
    {
      name: "operator: a shrink hits the next volume of the same name",
      file: "control/state/volumes/volume-commands.ts",
      text: "if ((command.uuid ?? volume.uuid) !== volume.uuid) {",
      instead: 'if (volume.uuid === "") {',
      scenario: "a shrink in flight does not affect another volume that takes over the name",
    },
  ]),
  ...inFile("control/state/volumes/deletion-commands.test.ts", [
    {
      name: "operator: a name may be another volume's uuid",
      file: "control/state/volumes/volume-commands.ts",
      text: "clientId.safeParse(name).success",
      instead: "false",
      scenario: "a volume cannot take a name that has the form of a uuid",
    },
  ]),
  ...inFile("control/planning/schedule-planner.test.ts", [
    {
      name: "operator: snapshots from the future push the newest out",
      file: "control/state/schedules/expiry.ts",
      text: "snapshot.scheduled).reverse();",
      instead: "snapshot.scheduled).sort((a, b) => b.takenMs - a.takenMs);",
      scenario: "snapshots with future timestamps do not cause the newest real ones to expire",
    },
  ]),
];
