import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant gives somebody more access than intended, or hides what somebody did. */
export const accessMutants: readonly Mutant[] = [
  ...inFile("control/api/http/roles.slow.test.ts", [
    {
      name: "access: an operator counts as an admin",
      file: "brick/cluster/records/accounts.ts",
      text: "roles.indexOf(held) >= roles.indexOf(needed)",
      instead: 'held !== "viewer" || needed === "viewer"',
      scenario: "every route admits exactly the roles that the policy names, and audits the others",
    },
    {
      name: "access: an operator lowers the copies of a locked snapshot",
      file: "control/api/volumes/volume-routes.ts",
      text: 'caller!.role === "admin"',
      instead: 'caller!.role !== "viewer"',
      scenario: "an operator can neither end a lock nor lower the copies that it protects",
    },
    {
      name: "access: what a token makes outlives it",
      file: "control/api/admin/admin.ts",
      text: "[wantedExpiresMs, token?.expiresMs ?? 0]",
      instead: "[wantedExpiresMs]",
      scenario: "what a token makes is listed with its maker, expires with it, and ends with it",
    },
    {
      name: "access: the audit log records every field",
      file: "control/api/audit/audited.ts",
      text: "recordedTexts.has(field) ||",
      instead: "isChange || recordedTexts.has(field) ||",
      scenario: "the audit log says who did what, and neither it nor a refusal shows a secret",
    },
  ]),
  ...inFile("tools/linux/attach/attach-volume.test.ts", [
    {
      name: "access: a host attaches without proving its token",
      file: "control/api/hosts/attaching.ts",
      text: 'isSameSecret(Buffer.from(request.proof, "hex"), expected)',
      instead: "expected.length > 0",
      scenario: "a wrong token, or one for another volume, is refused and leaves nothing behind",
    },
  ]),
  ...inFile("control/state/accounts/account-commands.test.ts", [
    {
      name: "access: the tokens of a revoked token live on",
      file: "control/state/hosts/credential-commands.ts",
      text: 'token.role === "admin" && hasMaker(token)',
      instead: 'token.role === "admin"',
      scenario: "tokens and links end with their maker, and so does all that was made with them",
    },
    {
      name: "access: the tokens of a demoted admin live on",
      file: "control/state/accounts/account-commands.ts",
      text: "withoutOrphanedCredentials(withAccounts(state, { users }))",
      instead: "withAccounts(state, { users })",
      scenario: "tokens and links end with their maker, and so does all that was made with them",
    },
    {
      name: "access: a request in flight outlasts a demotion",
      file: "control/state/hosts/credential-commands.ts",
      text: "if (maker === undefined || adminsOf",
      instead: "if (maker !== null || adminsOf",
      scenario: "a request of an admin who was demoted meanwhile hands out nothing",
    },
    {
      name: "access: a used join token lives on",
      file: "control/state/hosts/credential-commands.ts",
      text: '.filter(({ status }) => status === "joining")',
      instead: "",
      scenario: "a used join token serves retries only until its brick starts, or is removed",
    },
    {
      name: "access: a link takes over an existing user",
      file: "control/state/accounts/account-commands.ts",
      text: "link.user === undefined && known !== undefined",
      instead: 'known?.role === "admin"',
      scenario: "a link is for a new user, or for the one user that it names, whose role stays",
    },
    {
      name: "access: a replaced password still opens a session",
      file: "control/state/accounts/account-commands.ts",
      text: "own(users, user)?.password.salt !== salt",
      instead: "own(users, user) === undefined",
      scenario:
        "a password that is reset while it is being checked opens no session, and sets no password",
    },
  ]),
  ...inFile("test/sim/api/audit-log.test.ts", [
    {
      name: "access: an audit entry is not copied before the reply",
      file: "control/audit/audit-log.ts",
      text: ", this.#copies.send(name, bytes)]",
      instead: "]",
      scenario: "an entry survives the loss of its brick and a power cut",
    },
    {
      name: "access: an audit file is not synced",
      file: "brick/platform/replace-file.ts",
      text: 'await disk.syncFolder(path.split("/").slice(0, -1).join("/"));',
      instead: "",
      scenario: "an entry survives the loss of its brick and a power cut",
    },
    {
      name: "access: a new brick gets no audit log",
      file: "control/audit/audit-copies.ts",
      text: "boot: brick.boot, isBehind: true",
      instead: "boot: brick.boot, isBehind: false",
      scenario: "a brick that was away, and a new brick, get the entries of a brick that is gone",
    },
    {
      name: "access: a viewer pushes audit entries out",
      file: "control/audit/audit-files.ts",
      text: 'share === "operator" || share === "admin"',
      instead: 'share !== "stranger"',
      scenario: "viewers push no entry out, and operators only those of operators",
    },
  ]),
];
