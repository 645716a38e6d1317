import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets a command evade a fence while it waits, or a project its quota. */
export const limitMutants: readonly Mutant[] = [
  ...inFile("brick/volume/portal/throttled-volumes.test.ts", [
    {
      name: "a write that has waited for a limit is not checked against reservations",
      file: "brick/volume/gateway/gates.ts",
      text: "fault === null ? pass() : arrival.fail(fault)",
      instead:
        "fault === null ? (Object.assign(arrival, { origin: {} }), pass()) : arrival.fail(fault)",
      scenario: "a waiting write does not land after its host was preempted",
    },
    {
      name: "PREEMPT AND ABORT does not end the wait for a limit",
      file: "brick/volume/gateway/attached-volume.ts",
      text: 'this.throttle.fail({ code: "cancelled" }, isAborted);',
      instead: "",
      scenario: "a waiting write does not land after its host was preempted",
    },
    {
      name: "commands go on waiting for a limit after their attachment has ended",
      file: "brick/volume/gateway/attached-volume.ts",
      text: "this.throttle.fail(this.endFault(), () => true);",
      instead: "",
      scenario: "when the volume moves, waiting commands end and the limit moves with it",
    },
  ]),
  ...inFile("test/sim/projects/project-shares.test.ts", [
    {
      name: "snapshots do not count as used space",
      file: "control/node/project-space.ts",
      text: "(past.get(branch)?.bytes ?? 0)",
      instead: "0",
      scenario: "at rest, used space equals what was written and is still kept, to the byte",
    },
  ]),
  ...inFile("control/node/project-meter.test.ts", [
    {
      name: "a restart resets used space",
      file: "control/node/project-meter.ts",
      text: "shards.every((shard) => counted.has(shard))",
      instead: "shards.length > 0",
      scenario: "while a shard is not counted, used space may rise but not fall",
    },
  ]),
];
