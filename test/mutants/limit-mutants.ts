import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of limits, quotas of used space, or fair shares. */
export const limitMutants: readonly Mutant[] = [
  ...inFile("test/sim/projects/limits.test.ts", [
    {
      name: "a limit holds only for the gateway's own portal",
      file: "brick/volume/forward/forward-service.ts",
      text: "task.step = request.step;",
      instead: 'task.step = "later";',
      scenario: "two portals together get the volume's IOPS, also while the wall clock jumps",
    },
    {
      name: "a long read waits for its limit inside the shared buffer",
      file: "brick/volume/forward/forwarded-reads.ts",
      text: "this.#throttled.set(name, read);",
      instead: "this.#throttled.set(name, read); this.#bytes += request.lengthBytes;",
      scenario: "commands that wait for a limit delay neither a snapshot nor another volume",
    },
  ]),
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
      name: "a read that is resent is charged again",
      file: "brick/volume/forward/forward-service.ts",
      text: "this.#throttledReads.set(name, replies);",
      instead: "",
      scenario: "forwarded commands that are resent while they wait are charged once",
    },
    {
      name: "an idle volume saves up tokens without end",
      file: "brick/volume/limits/throttle.ts",
      text: "Math.min(this.#perSecond, this.#tokens + earned)",
      instead: "Math.min(10 * this.#perSecond, this.#tokens + earned)",
      scenario: "an idle volume earns a burst of one second, and no more",
    },
    {
      name: "commands go on waiting for a limit after their attachment has ended",
      file: "brick/volume/gateway/attached-volume.ts",
      text: "this.throttle.fail(this.endFault(), () => true);",
      instead: "",
      scenario: "when the volume moves, waiting commands end and the limit moves with it",
    },
  ]),
  ...inFile("test/sim/projects/limits.test.ts", [
    {
      name: "a write that waits holds back the low-water mark of all volumes",
      file: "brick/volume/forward/forward-client.ts",
      text: "this.#openByVolume.get(uuid)?.values()",
      instead: "this.#open.keys()",
      scenario: "a write that waits does not hold back another volume's low-water mark",
    },
  ]),
  ...inFile("test/sim/projects/project-shares.test.ts", [
    {
      name: "each brick gives a project its whole limit",
      file: "brick/volume/limits/project-throttles.ts",
      text: "share * iops",
      instead: "iops",
      scenario: "a project's limit is divided among bricks, and its volumes take turns",
    },
    {
      name: "a project's deepest queue gets all turns",
      file: "brick/volume/limits/throttle.ts",
      text: "else if (this.waiting.delete(throttle)) this.waiting.add(throttle);",
      instead: "else nextMs = 1;",
      scenario: "a project's limit is divided among bricks, and its volumes take turns",
    },
    {
      name: "snapshots do not count as used space",
      file: "control/node/project-space.ts",
      text: "(past.get(branch)?.bytes ?? 0)",
      instead: "0",
      scenario: "at rest, used space equals what was written and is still kept, to the byte",
    },
    {
      name: "a clone pays for its origin",
      file: "control/node/project-space.ts",
      text: "if (!payers.has(origin.branch))",
      instead: "",
      scenario: "at rest, used space equals what was written and is still kept, to the byte",
    },
    {
      name: "UNMAP is refused at the quota",
      file: "brick/volume/gateway/arrival.ts",
      text: '&& type !== "unmap" && type',
      instead: "&& type",
      scenario: "at its quota a project cannot write, also after a power cut, until it trims",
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
  ...inFile("control/state/projects/project-shares.test.ts", [
    {
      name: "a brick that is away still earns",
      file: "control/state/projects/project-shares.ts",
      text: 'brick?.status === "up"',
      instead: "brick",
      scenario: "a brick that runs half the time earns half, and a dead one fades slowly",
    },
  ]),
];
