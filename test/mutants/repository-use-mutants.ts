import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets a wrong clock, a slow store, a thief or an ambiguous name harm backups. */
export const repositoryUseMutants: readonly Mutant[] = [
  ...inFile("test/sim/backups/backups.test.ts", [
    {
      name: "a repository moves under a running backup",
      file: "control/state/backups/backup-commands.ts",
      text: "isRunning && workKeyOf(reach) !== workKeyOf(runsAt)",
      instead: 'isRunning && reach.address === ""',
      scenario: "a repository that has moved keeps its schedule, and its stuck restore resumes",
    },
    {
      name: "a stuck restore is no problem",
      file: "control/health/backups/backup-problems.ts",
      text: "    ...stuckRestores(facts),\n",
      instead: "",
      scenario: "a repository that has moved keeps its schedule, and its stuck restore resumes",
    },
  ]),
  ...inFile("brick/backup/known-blocks.test.ts", [
    {
      name: "the dedup cache has the plain hashes of blocks",
      file: "brick/backup/known-blocks.ts",
      text: "blake3([this.#secret, hash])",
      instead: "hash",
      scenario: "the cache on a brick's disk confirms no guess of a block or page without the key",
    },
  ]),
  ...inFile("brick/backup/backup-choice.test.ts", [
    {
      name: "an ambiguous digest chooses the first backup",
      file: "brick/backup/backup-choice.ts",
      text: "found.length === 1 ||",
      instead: "found.length > 0 ||",
      scenario: "a digest that several backups share is refused, with their ids",
    },
  ]),
  ...inFile("brick/backup/store/s3-client.test.ts", [
    {
      name: "the system's CAs are ignored",
      file: "brick/backup/store/s3-client-io.ts",
      text: ', ...getCACertificates("system")]',
      instead: "]",
      scenario: "a store whose CA the system trusts is reached without --ca-file",
    },
  ]),
  ...inFile("tools/endisk/backup-server/backup-server.test.ts", [
    {
      name: "strangers take all connections of a backup server",
      file: "brick/backup/server/backup-server-io.ts",
      text: "  evicted.socket.destroy();\n",
      instead: "",
      scenario: "strangers that hold connections open do not keep a backup server's client out",
    },
  ]),
  ...inFile("brick/backup/store/sealed-store.test.ts", [
    {
      name: "a newer version hides a locked object",
      file: "brick/backup/store/sealed-store.ts",
      text: "(await this.#store.versions?.readersOf(stored)) ?? []",
      instead: "(found === null && (await this.#store.versions?.readersOf(stored))) || []",
      scenario: "an object that a delete marker or a newer version hides is read, and reported",
    },
  ]),
  ...inFile("brick/backup/store/s3-deadline.test.ts", [
    {
      name: "an answer may trickle for ever",
      file: "brick/backup/store/s3-client-io.ts",
      text: "const requestMsMin = 60_000;",
      instead: "const requestMsMin = Infinity;",
      scenario: "an answer that trickles is given up, though its connection is never idle for long",
    },
  ]),
  ...inFile("control/backup/repository-upkeep.test.ts", [
    {
      name: "an upkeep that is dated in the future stops all later ones",
      file: "control/backup/repository-upkeep.ts",
      text: "Math.abs(platform.clock.wallMs() - repository.tendedMs)",
      instead: "platform.clock.wallMs() - repository.tendedMs",
      scenario: "a repository is pruned and verified daily, with a retry an hour after a failure",
    },
  ]),
  ...inFile("control/health/problems.test.ts", [
    {
      name: "a backup that is dated in the future is never overdue",
      file: "control/health/backups/backup-status.ts",
      text: "Math.abs(wallMs - sinceMs)",
      instead: "wallMs - sinceMs",
      scenario: "a brick that is down causes a stalled backup run, which causes an overdue backup",
    },
  ]),
];
