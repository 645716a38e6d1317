import { inFile, type Mutant } from "./mutant.ts";

/** Bugs that show when disks and machines change, or when root works in a brick's folder. */
export const changeMutants: readonly Mutant[] = [
  ...inFile("control/state/bricks/machines.test.ts", [
    {
      name: "changes: a brick's rack goes before its machine's",
      file: "brick/cluster/placement/failure-domain.ts",
      text: "racks.get(machine(brick)) ?? brick.domain",
      instead: 'brick.domain || (racks.get(machine(brick)) ?? "")',
      scenario: "a machine is in one rack, whatever its bricks say",
    },
    {
      name: "changes: a moved disk keeps its rack",
      file: "brick/cluster/placement/machines.ts",
      text: "if (!isNewHere) return domain;",
      instead: "if (before.machine) return domain;",
      scenario: "a disk that comes to a machine takes its rack, unless it was given a new one",
    },
  ]),
  ...inFile("tools/endisk/options-take-effect.slow.test.ts", [
    {
      name: "changes: setup creates a cluster silently",
      file: "tools/endisk/commands/bricks/setup-machine.ts",
      text: "if (invitation === null) sayLine",
      instead: "if (false) sayLine",
      scenario: "setup says so when it creates a cluster",
    },
  ]),
  ...inFile("control/health/bricks/domain-problems.test.ts", [
    {
      name: "changes: status overlooks two racks on one machine",
      file: "control/health/bricks/domain-problems.ts",
      text: "...racksDiffer(facts.state, bricks),",
      instead: "",
      scenario: "bricks of one machine that name different racks are reported",
    },
  ]),
  ...inFile("test/sim/rules/machines.test.ts", [
    {
      name: "changes: the cluster takes a rack from a moved disk",
      file: "control/state/bricks/brick-commands.ts",
      text: "rackAtStart(others, brick, command)",
      instead: "command.domain",
      scenario: "a disk that moves to another rack leaves nothing twice on its new machine",
    },
  ]),
  ...inFile("tools/endisk/setup/changes.test.ts", [
    {
      name: "changes: setup adopts anybody's brick",
      file: "tools/endisk/setup/folders-io.ts",
      text: "uid === serviceUid",
      instead: "uid > 0",
      scenario: "setup adopts a brick only from root or the service's user",
    },
  ]),
  ...inFile("test/real/hostile-folders.test.ts", [
    {
      name: "changes: a FIFO passes for a file",
      file: "brick/platform/linux/plain-file-io.ts",
      text: "fs.fstatSync(file).isFile()",
      instead: "true",
      scenario: "no file of a folder is opened through a link, as a FIFO, or read at any size",
    },
    {
      name: "changes: links in a brick's folder are followed",
      file: "brick/platform/linux/plain-file-io.ts",
      text: "flags | O_NOFOLLOW",
      instead: "flags",
      scenario: "no file of a folder is opened through a link, as a FIFO, or read at any size",
    },
    {
      name: "changes: root writes into another user's folder",
      file: "tools/endisk/server/pid-file-io.ts",
      text: "requireOwnFolder(dirname(path));",
      instead: "",
      scenario: "root writes nothing into a folder of another user",
    },
  ]),
  ...inFile("brick/store/superblock.test.ts", [
    {
      name: "changes: a store of an older format counts as damaged",
      file: "brick/store/store-open.ts",
      text: "version === superblockVersion",
      instead: "version <= superblockVersion",
      scenario: "a store written by an older or a newer build is neither opened nor changed",
    },
  ]),
];
