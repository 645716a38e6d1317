import { inFile, type Mutant } from "./mutant.ts";

const quotas = "control/state/projects/project-quotas.ts";
const scope = "control/state/projects/project-scope.ts";
const everyRoute = "with a foreign project's token, every route changes nothing and names nothing";

/** Each mutant lets a project exceed a quota, or reach what belongs to others. */
export const projectMutants: readonly Mutant[] = [
  ...inFile("control/state/projects/project-commands.test.ts", [
    {
      name: "projects: undelete passes the quota",
      file: quotas,
      text: '  "restoreVolume",\n',
      instead: "",
      scenario: "every way to gain a volume needs quota",
    },
    {
      name: "projects: snapshots that are being taken are not counted",
      file: quotas,
      text: "[...snapshots, ...pending]",
      instead: "snapshots",
      scenario: "snapshots count while they are taken, and when their volume moves or is undeleted",
    },
  ]),
  ...inFile("control/state/projects/project-scope.slow.test.ts", [
    {
      name: "projects: the state machine does not check the project",
      file: scope,
      text: "applyRow(seenBy(state, scope), owned)",
      instead: "applyRow(state, owned)",
      scenario:
        "a command that is under way does not hit another project's volume of the same name",
    },
    {
      name: "projects: a refusal names another project's object",
      file: scope,
      text: "if (applied.result.ok) return applied;",
      instead: "if (scope) return applied;",
      scenario: "a conflict with another project's object is refused without naming it",
    },
    {
      name: "projects: a project replaces the secret of another's host",
      file: "control/state/hosts/access-commands.ts",
      text: "command.project !== project",
      instead: "false",
      scenario: "a conflict with another project's object is refused without naming it",
    },
  ]),
  ...inFile("control/api/http/roles.slow.test.ts", [
    {
      name: "projects: a new route is open by default",
      file: "control/api/http/dispatch.ts",
      text: "forProjects !== true",
      instead: 'role === "admin"',
      scenario: "a project's token is admitted to exactly the routes that the policy names",
    },
  ]),
  ...inFile("test/sim/verbs/projects.test.ts", [
    {
      name: "projects: a command does not carry its project",
      file: "control/api/admin/admin.ts",
      text: "this.scoped(command)",
      instead: "command",
      scenario: everyRoute,
    },
    {
      name: "projects: a project sees all events",
      file: "control/api/admin/project-view.ts",
      text: "record.project === project)",
      instead: "record !== null)",
      scenario: everyRoute,
    },
    {
      name: "projects: a project sees a snapshot that it shares with others",
      file: scope,
      text: "Object.keys(volumes).every(has)",
      instead: "Object.keys(volumes).some(has)",
      scenario: everyRoute,
    },
  ]),
];
