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
  ...inFile("tools/endisk/doctor/brick-checks.test.ts", [
    {
      name: "changes: doctor overlooks too large a capacity",
      file: "tools/endisk/doctor/brick-checks.ts",
      text: "givenBytes > thereBytes",
      instead: "false",
      scenario: "the capacities of all bricks in a file system are compared with its space",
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
  ...inFile("control/health/bricks/certificate-problems.test.ts", [
    {
      name: "changes: status overlooks an address that the certificate lacks",
      file: "control/health/bricks/certificate-problems.ts",
      text: "missingHosts(certificate!, state)",
      instead: "[]",
      scenario:
        "an address that the certificate lacks is reported, with a command that keeps its names",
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
    {
      name: "changes: each brick counts all of a shared file system",
      file: "brick/store/space/usable-capacity.ts",
      text: " + this.othersWantedBytes()",
      instead: "",
      scenario: "bricks report no more space than their file system has, also if they share one",
    },
    {
      name: "changes: a join token keeps the disks busy",
      file: "control/membership/membership.ts",
      text: "state.gc.marked < state.gcEpoch ||",
      instead: "Object.keys(state.joinTokens).length > 0 || state.gc.marked < state.gcEpoch ||",
      scenario:
        "an idle cluster writes only once a minute for a join token, and then only its probes",
    },
  ]),
  ...inFile("tools/endisk/setup/changes.test.ts", [
    {
      name: "changes: setup compares addresses as text",
      file: "brick/rpc/address.ts",
      text: "canonicalHost(a) === canonicalHost(b)",
      instead: "a === b",
      scenario: "another spelling of a size or an address is no change",
    },
    {
      name: "changes: setup ignores --address for an old brick",
      file: "tools/endisk/setup/changes-io.ts",
      text: "wishes.address ?? ",
      instead: "",
      scenario: "each option of setup changes a brick that exists, or is refused",
    },
    {
      name: "changes: setup adopts anybody's brick",
      file: "tools/endisk/setup/folders-io.ts",
      text: "uid === serviceUid",
      instead: "uid > 0",
      scenario: "setup adopts a brick only from root or the service's user",
    },
    {
      name: "changes: a capacity never grows",
      file: "tools/endisk/data-folder/brick-identity-io.ts",
      text: "withOptions(withGrownDisk(folder, known),",
      instead: "withOptions(known,",
      scenario: "a capacity grows with its file system, unless the operator has given it",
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
  ...inFile("tools/endisk/runtime/stop-deadline.slow.test.ts", [
    {
      name: "changes: a late stop waits for hung threads",
      file: "tools/endisk/runtime/stop-deadline-io.ts",
      text: "exitAtOnce(exitCode.failed)",
      instead: "process.exit(exitCode.failed)",
      scenario: "a stop ends at its deadline, and says what it waited for",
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
  ...inFile("test/sim/rules/machines.test.ts", [
    {
      name: "changes: the certificate keeps its first addresses",
      file: "control/node/certificate-keeper.ts",
      text: "brickHosts(state)",
      instead: "0",
      scenario: "the certificate gets the address of a new brick, and programs keep their file",
    },
  ]),
];
