import { credentialIdOf } from "../../../control/state/hosts/credential-commands.ts";
import { change, type Verb } from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

/** Commands that take access back. Each must end the API token that the admin has made. */

const name = "ada";
const link = "1a".repeat(32);
const session = "2b".repeat(32);
const token = "3c".repeat(32);

async function withAdmin({ cluster, state }: VerbScene): Promise<void> {
  const nowMs = state.wallTimeMs;
  const made = { role: "admin", expiresMs: 0, nowMs } as const;
  const user = { user: name, password: { salt: "4d".repeat(16), hash: "5e".repeat(32) } };
  await cluster.submit({ type: "addLoginLink", hash: link, ...made });
  await cluster.submit({ type: "useLoginLink", hash: link, ...user, session, from: "", nowMs });
  const maker = { kind: "user", name } as const;
  await cluster.submit({ type: "addApiToken", hash: token, name: "nightly", maker, ...made });
}

export const accountVerbs: readonly Verb[] = [
  change("user set", {
    prepare: withAdmin,
    ask: (_scene, api) => api("POST /v1/users/{name}/set", { name, role: "viewer" }),
    isDone: ({ accounts: { users, tokens } }) => users[name]!.role === "viewer" && !tokens[token],
  }),
  change("user remove", {
    prepare: withAdmin,
    ask: (_scene, api) => api("POST /v1/users/{name}/remove", { name }),
    isDone: ({ accounts: { users, tokens } }) => !users[name] && !tokens[token],
    refusedWhenDone: "not_found",
  }),
  change("credential revoke", {
    prepare: withAdmin,
    ask: (_scene, api) => api("POST /v1/credentials/{id}/revoke", { id: credentialIdOf(token) }),
    isDone: ({ accounts }) => !accounts.tokens[token],
    refusedWhenDone: "not_found",
  }),
];
