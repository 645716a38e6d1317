import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one of the rules that hold for all routes. */
export const routeMutants: readonly Mutant[] = [
  ...inFile("test/sim/api/route-rules.test.ts", [
    {
      name: "routes: delete --now takes the live one of two namesakes",
      file: "control/api/volumes/volume-deletion.ts",
      text: "if (now) onlyMatch(",
      instead: "if (false) onlyMatch(",
      scenario: "every route refuses a name that fits two things, with both ids",
    },
    {
      name: "routes: a kept snapshot's namesake is taken silently",
      file: "control/api/snapshots/snapshots.ts",
      text: "[...found, ...kept]",
      instead: "found",
      scenario: "every route refuses a name that fits two things, with both ids",
    },
    {
      name: "routes: deny does not ask whether the host is logged in",
      file: "control/api/volumes/volume-access.ts",
      text: "if (!force) await checkSessions",
      instead: "if (false) await checkSessions",
      scenario:
        "no route takes a disk from a host at any site unasked, or ends a protection silently",
    },
  ]),
  ...inFile("tools/linux/attach/attach-volume.test.ts", [
    {
      name: "routes: an attach token cuts off local hosts",
      file: "control/api/hosts/attaching.ts",
      text: "await checkLoopbackUse(node, volume, command);",
      instead: "",
      scenario: "a token takes a volume from no host that uses it at a loopback portal",
    },
  ]),
  ...inFile("test/sim/api/route-fields.test.ts", [
    {
      name: "routes: a field that needs another one is ignored",
      file: "control/api/http/dispatch.ts",
      text: "has(field) && !has(other)",
      instead: "false",
      scenario: "each optional field of each route changes what is done, or is refused",
    },
    {
      name: "routes: unknown inner keys are dropped",
      file: "control/api/http/dispatch.ts",
      text: "...droppedKeys(whole, checked.data), ",
      instead: "",
      scenario: "no route drops an unknown key inside a field",
    },
    {
      name: "routes: a backup can be locked for ever",
      file: "control/api/backups/backups.ts",
      text: "wrongLockLength(askedMs - (await admin.agreedWallMs()))",
      instead: "wrongLockLength(Math.min(1, askedMs - admin.wallMs()))",
      scenario: "times, durations, retentions and rates have the same bounds in all routes",
    },
  ]),
  ...inFile("test/sim/api/warnings.test.ts", [
    {
      name: "routes: replies have no warnings",
      file: "control/api/http/dispatch.ts",
      text: "admin.withWarnings(actPatiently)",
      instead: "act()",
      scenario: "the answer and the status name each protection that ends, until it is back",
    },
    {
      name: "routes: a name moves without a warning",
      file: "control/state/volumes/safeguards.ts",
      text: ": other.formerName)",
      instead: ': "")',
      scenario: "a name that moves to a volume with less protection is a warning and a problem",
    },
    {
      name: "routes: a warning tells of another project's volume",
      file: "control/state/volumes/safeguards.ts",
      text: "(volume.project ?? earlier.project) !== earlier.project",
      instead: "false",
      scenario: "a project is warned of its own deleted namesake only, and learns no repository",
    },
  ]),
];
