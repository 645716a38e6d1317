import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets one tenant or host hurt the others. */
export const tenantMutants: readonly Mutant[] = [
  ...inFile("control/state/limits/shares.slow.test.ts", [
    {
      name: "tenants: nobody pays for snapshots",
      file: "control/state/limits/usage.ts",
      text: "  snapshots: byVolumes",
      instead: '  snapshots: "bounded"',
      scenario: "a project locks only as long as an admin allows, and pays for what it locks",
    },
    {
      name: "tenants: shares are fixed parts",
      file: "control/state/limits/shares.ts",
      text: "limit.max - (total - used)",
      instead: "limit.max",
      scenario: "many greedy projects leave something, and a quota raises the share",
    },
    {
      name: "tenants: a backup depends on the size of the state",
      file: "control/state/limits/shares.ts",
      text: '"backup",',
      instead: "",
      scenario: "backups, mirrors and the ways out go on when every limit is reached",
    },
    {
      name: "tenants: a backup depends on its volume's snapshots",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: 'kind !== "named" && kind !== "scheduled"',
      instead: 'kind === "mirror"',
      scenario: "backups, mirrors and the ways out go on when every limit is reached",
    },
    {
      name: "tenants: a project locks as long as it likes",
      file: "control/state/projects/project-scope.ts",
      text: 'type !== "lockSnapshot"',
      instead: 'type !== ""',
      scenario: "a project locks only as long as an admin allows, and pays for what it locks",
    },
    {
      name: "tenants: a backup's locked snapshot is free",
      file: "control/state/limits/usage.ts",
      text: " && lockedUntilMs === 0",
      instead: "",
      scenario: "a project locks only as long as an admin allows, and pays for what it locks",
    },
    {
      name: "tenants: resets fill the state",
      file: "control/state/hosts/unit-commands.ts",
      text: "sequence >= before.noticeNext",
      instead: "sequence >= 0",
      scenario: "hosts cannot fill the state by resets or registrations, with a project or without",
    },
    {
      name: "tenants: registrations fill the state",
      file: "control/state/hosts/unit-commands.ts",
      text: "? null : lean",
      instead: "? lean : lean",
      scenario: "hosts cannot fill the state by resets or registrations, with a project or without",
    },
    {
      name: "tenants: renames push out others' orphans",
      file: "control/state/hosts/orphans.ts",
      text: ": [project];",
      instead: ": [];",
      scenario: "a project that renames its volumes in use makes END forget only its own hosts",
    },
  ]),
  ...inFile("tools/endisk/commands/bricks/upgrade-plan.test.ts", [
    {
      name: "tenants: a rename holds up an upgrade",
      file: "tools/endisk/commands/bricks/upgrade-plan.ts",
      text: '"protection_moved",',
      instead: "",
      scenario: "what a tenant or a paired site can cause does not hold an upgrade up",
    },
  ]),
  ...inFile("control/state/projects/project-scope.slow.test.ts", [
    {
      name: "tenants: a grant crosses projects unasked",
      file: "control/state/hosts/access-commands.ts",
      text: "hostProject ?? volume.project",
      instead: "hostProject ?? owner",
      scenario:
        "a project that has taken a host's name gets no other volume unless an admin names it",
    },
    {
      name: "tenants: --replace leaves a host in its project unasked",
      file: "control/state/hosts/access-commands.ts",
      text: "command.project !== project",
      instead: "(command.project ?? project) !== project",
      scenario:
        "a project that has taken a host's name gets no other volume unless an admin names it",
    },
    {
      name: "tenants: a host leaves its project with its secret",
      file: "control/state/projects/project-commands.ts",
      text: "!keepSecret",
      instead: "false",
      scenario:
        "a project that has taken a host's name gets no other volume unless an admin names it",
    },
  ]),
  ...inFile("control/state/volumes/key-commands.test.ts", [
    {
      name: "tenants: key numbers end at 16 bits",
      file: "brick/crypt/key-file.ts",
      text: "Number.MAX_SAFE_INTEGER",
      instead: "65_535",
      scenario: "key numbers go beyond 16 bits, and skip the short domains of keys that exist",
    },
    {
      name: "tenants: two keys have one short domain",
      file: "control/state/volumes/key-commands.ts",
      text: "taken.has(shortDomain(domain))",
      instead: "taken.has(domain)",
      scenario: "key numbers go beyond 16 bits, and skip the short domains of keys that exist",
    },
  ]),
  ...inFile("control/state/events.test.ts", [
    {
      name: "tenants: a project pushes out others' events",
      file: "control/state/events.ts",
      text: "if (project !== undefined) return",
      instead: 'if (project) return ["tenants", ""]; else if (project) return',
      scenario: "a project, a site or a host that floods the log pushes out only its own events",
    },
  ]),
  ...inFile("iscsi/session/admission.test.ts", [
    {
      name: "tenants: a project takes all sessions",
      file: "iscsi/session/admission.ts",
      text: "projectSessions += 1",
      instead: "projectSessions += 0",
      scenario: "all hosts of a project together get as many sessions as one host",
    },
  ]),
  ...inFile("control/health/bricks/stopping.test.ts", [
    {
      name: "tenants: --allow-pause accepts every obstacle",
      file: "control/health/bricks/stopping.ts",
      text: "isRecovered(facts) ? []",
      instead: "facts ? []",
      scenario: "no brick can stop until the cluster has recovered what the others would need",
    },
  ]),
  ...inFile("test/sim/verbs/projects.test.ts", [
    {
      name: "tenants: a route adds without a check",
      file: "control/state/volumes/attach-commands.ts",
      text: "addingCommand, type CommandIn",
      instead: "plainCommand as addingCommand, type CommandIn",
      scenario: "no route that is open to projects adds to a table beyond the project's share",
    },
  ]),
  ...inFile("test/sim/projects/upkeep.test.ts", [
    {
      name: "tenants: a project holds up a drain",
      file: "control/state/projects/project-scope.ts",
      text: "if (delay !== null)",
      instead: 'if (delay === "")',
      scenario: "a project cannot undo what an admin has changed so that a drain ends",
    },
    {
      name: "tenants: resets take all commands in flight",
      file: "brick/platform/keyed-turns.ts",
      text: "queue.running < this.#atOnceMax",
      instead: "true",
      scenario: "a flood of resets leaves a brick able to change the cluster state",
    },
    {
      name: "tenants: one volume ends its group's backup",
      file: "control/state/backups/backup-commands.ts",
      text: "uuids.length === 0 ? others",
      instead: "uuids.length >= 0 ? others",
      scenario: "volumes that cannot be backed up are named, and the others of their run go on",
    },
    {
      name: "tenants: a sanitize stops its group's backup",
      file: "control/snapshots.ts",
      text: "this.#skipObstacles(run)",
      instead: "false",
      scenario: "volumes that cannot be backed up are named, and the others of their run go on",
    },
  ]),
  ...inFile("test/sim/projects/upkeep.test.ts", [
    {
      name: "raises: each one voids the scans of repair",
      file: "brick/upkeep/copies/repair-rows.ts",
      text: "const goal = repairGoal(state);",
      instead: "const goal = repairGoal(state) + raiseCause(state);",
      scenario: "raising copies again and again holds up no rolling restart",
    },
    {
      name: "raises: repair keeps its old findings",
      file: "brick/upkeep/copies/repair-rows.ts",
      text: "refreshIn: raiseCause,",
      instead: "",
      scenario: "after a raise from one copy, no brick is said to have the only one",
    },
    {
      name: "raises: a clone does not wait for its origins",
      file: "brick/cluster/branches.ts",
      text: "[line, ...line.origins]",
      instead: "[line]",
      scenario: "a raise that has to wait holds back only the volumes that read its data",
    },
  ]),
  ...inFile("control/health/bricks/stopping.test.ts", [
    {
      name: "raises: a stop counts on copies that are not made",
      file: "control/health/safety.ts",
      text: "copiesMadeOf(volume)",
      instead: "volume.copies",
      scenario: "copies that are still being made do not count for a stop",
    },
  ]),
];
