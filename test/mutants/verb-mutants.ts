import { inFile, type Mutant } from "./mutant.ts";

/**
 * Each mutant leaves an operator's command half done, or reports it wrongly, when power is lost.
 */
export const verbMutants: readonly Mutant[] = [
  ...inFile("test/sim/verbs/verb-crash.test.ts", [
    {
      name: "a change is confirmed to the operator before it is committed",
      file: "control/membership/submitter.ts",
      text: "    const result = await this.#propose(id, timeMs, command, by);\n",
      instead:
        '    const proposed = this.#propose(id, timeMs, command, by);\n    const early: CommandResult = { ok: true, value: 0 };\n    const result = command.type === "addJoinToken" ? early : await proposed;\n',
      scenario: "a change confirmed to the operator survives any power cut",
    },
    {
      name: "an unused encryption key is kept forever",
      file: "control/state/volumes/pending-keys.ts",
      text: "([, { expiresMs }]) => expiresMs > toMs",
      instead: "([, { expiresMs }]) => expiresMs > 0",
      scenario: "after a power cut, a new encryption key is either used by its volume or destroyed",
    },
    {
      name: "a join token is used up by a lost answer",
      file: "control/state/bricks/brick-commands.ts",
      text: 'usedBy.includes(uuid) && known?.status === "joining"',
      instead: "false",
      scenario: "a joining brick gets only one brick number, even if the reply is lost",
    },
  ]),
  ...inFile("test/sim/volumes/deleted-volumes.test.ts", [
    {
      name: "a volume is deleted before the hosts of a dead brick can log in again",
      file: "control/node/volume-users.ts",
      text: "clusterTimeMs - brick.downSinceMs < hostsReturnMs",
      instead: "clusterTimeMs - brick.downSinceMs < 0",
      scenario:
        "deleting a volume waits for a dead brick's hosts to reconnect, and is then refused",
    },
  ]),
  ...inFile("control/state/volumes/deletion-commands.test.ts", [
    {
      name: "the host of a renamed volume logs in to the next one of the old name",
      file: "control/state/volumes/deletion-commands.ts",
      text: "  return done(withSessions(renamed, volume, sessions));",
      instead: "  return done(withSessions(renamed, volume, sessions.slice(0, 0)));",
      scenario: "a session of a renamed volume cannot reach a new volume with the old name",
    },
  ]),
  ...inFile("test/sim/api/repeated-requests.test.ts", [
    {
      name: "a repeated rollback discards what was written since the first",
      file: "control/api/snapshots/point-in-time.ts",
      text: "earlier?.volumes[uuid]?.branch ?? source.branch",
      instead: "source.branch",
      scenario: "repeating a rollback request does not undo the writes made since the rollback",
    },
    {
      name: "a repeated rollback to another target reports success",
      file: "control/api/snapshots/point-in-time.ts",
      text: "point !== undefined && !isSamePoint(point, origin)",
      instead: "origin === undefined",
      scenario: "a rollback is refused if its id was used for another target or a snapshot",
    },
    {
      name: "two retries of a rollback both roll back",
      file: "control/api/snapshots/point-in-time.ts",
      text: "?.volumes[uuid]?.branch === oldBranch) {",
      instead: " !== undefined) {",
      scenario: "two retries of an interrupted rollback roll back once, however they overlap",
    },
    {
      name: "a repository that the cluster refuses has already been made in the store",
      file: "control/api/backups/repositories.ts",
      text: "if (fault !== null) throw refusalOf(fault);",
      instead: "",
      scenario: "a repository at the address of another one is refused before its store is touched",
    },
    {
      name: "a repeated repository create shows a confirmed recovery key",
      file: "control/api/backups/repositories.ts",
      text: "    !known.isConfirmed &&\n",
      instead: "",
      scenario: "repeating repository create returns the recovery file until the key is confirmed",
    },
  ]),
  ...inFile("control/api/api.test.ts", [
    {
      name: "a change without an answer is sent to the next brick",
      file: "control/api/client/api-client-io.ts",
      text: "if (!isSent || !isChange(route)) return errorText(error);",
      instead: "return errorText(error);",
      scenario: "a change goes to the next brick only if the first has certainly done nothing",
    },
  ]),
  ...inFile("test/sim/api/jobs.test.ts", [
    {
      name: "a brick is removed before its copies are elsewhere",
      file: "control/api/bricks/brick-removal.ts",
      text: "led === state.shards.length && reports.every(({ repairPending }) => repairPending === 0)",
      instead: "led <= state.shards.length",
      scenario: "a drained brick that received new data cannot be removed until that has moved",
    },
  ]),
  ...inFile("control/state/cluster-machine.slow.test.ts", [
    {
      name: "a late command removes a brick whose drain has begun again",
      file: "control/state/bricks/brick-commands.ts",
      text: "  if (!drained || brick.moving)",
      instead: "  if (!drained)",
      scenario: "a delayed removal from a cancelled drain is refused until the new drain is done",
    },
  ]),
];
