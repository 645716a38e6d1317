import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets one wrong value stop every brick: see control/state/commands.ts. */
export const commandMutants: readonly Mutant[] = [
  ...inFile("control/control.slow.test.ts", [
    {
      name: "the leader proposes an invalid command",
      file: "control/membership/proposals.ts",
      text: "    if (!readBack.ok) {\n",
      instead: "    if (!readBack.ok && envelope.leader === undefined) {\n",
      scenario: "a brick's announcement is validated before the leader commits it",
    },
  ]),
  ...inFile("control/state/any-command.slow.test.ts", [
    {
      name: "a reservation without a type is proposed",
      file: "control/state/hosts/unit-change-schema.ts",
      text: "reservation !== null ||",
      instead: "reservation !== undefined ||",
      scenario: "a command with any edge value either fails validation or applies without error",
    },
  ]),
  ...inFile("control/state/committed-entry.test.ts", [
    {
      name: "a command that fails halfway still advances the time",
      file: "control/state/committed-entry.ts",
      text: "    return skip(machine, id, {",
      instead:
        "    const cluster = { ...machine.cluster, clusterTimeMs: envelope.timeMs };\n    return skip({ ...machine, cluster }, id, {",
      scenario: "a command that throws halfway changes nothing, and its submitter gets the error",
    },
  ]),
  ...inFile("control/raft/raft-driver.slow.test.ts", [
    {
      name: "a failed snapshot stops every brick",
      file: "control/raft/raft-driver.ts",
      text: "    } catch (reason) {\n      platform.log(",
      instead: "    } catch (reason) {\n      platform.crash(reason);\n      platform.log(",
      scenario: "a brick that cannot make a snapshot keeps running and keeps its log",
    },
  ]),
  ...inFile("test/sim/bricks/skipped-entry.test.ts", [
    {
      name: "an unreadable committed entry stops every brick",
      file: "control/state/committed-entry.ts",
      text: "    return skip(machine, null, fault);\n",
      instead: "    return { ok: false, message: fault.message };\n",
      scenario: "bricks start with unreadable commands in the Raft log, and report them",
    },
  ]),
];
