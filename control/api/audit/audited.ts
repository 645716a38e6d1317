import {
  type ClusterState,
  keptVolume,
  snapshotById,
} from "../../../brick/cluster/cluster-state.ts";
import { accountText, includesRole, own } from "../../../brick/cluster/records/accounts.ts";
import type { AuditDraft } from "../../audit/audit-repeats.ts";
import type { Admin } from "../admin/admin.ts";
import type { Route } from "../admin/route.ts";
import type { AdminFault } from "../api.ts";
import type { Session } from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/fields.ts";

/**
 * Decides what the audit log says about a request. The rule follows from the table of routes, so a
 * new route is covered: every POST, every GET that a viewer may not call, and every request that
 * is refused for want of a sign-in or a role. A dry run changes nothing, and forms send many. So it
 * is recorded only if it is refused for want of access, or for a wrong key.
 */

export interface Call {
  readonly name: string;
  readonly route: Pick<Route, "role" | "forProjects" | "isBytes">;
  /** The fields in the request's path, unchecked. */
  readonly inPath?: Readonly<Record<string, string>>;
}

interface Answer {
  readonly status: number;
  readonly body: object;
}

/** Text is recorded only from these fields, so a new field with a secret is safe by default. */
export const recordedTexts: ReadonlySet<string> = new Set([
  "add",
  "address",
  "as",
  "backup",
  "hosts",
  "id",
  "mode",
  "name",
  "newHost",
  "number",
  "project",
  "remoteSync",
  "remove",
  "replaces",
  "repository",
  "role",
  "since",
  "snapshot",
  "to",
  "user",
  "volume",
  "volumes",
]);

/** Runs `work`, and returns its answer once the entry is stored. `work` reports valid input. */
export async function audited<Given extends Answer>(
  admin: Admin,
  call: Call,
  work: (onInput: (input: object) => void) => Promise<Given>,
): Promise<Given> {
  let input: object | null = null;
  // The request may destroy or rename what it names.
  const before = admin.node.control.state();
  let answer: Given | null = null;
  try {
    answer = await work((valid) => {
      input = valid;
    });
    return answer;
  } finally {
    const draft = draftOf(admin, call, input ?? knownIn(before, call), answer);
    const stored = draft && admin.node.auditLog.record(withNames(before, draft));
    // Only an answer that gives something away has to wait for its entry.
    if (answer?.status === 200) await stored;
  }
}

/** `answer` is null if the route threw. Returns null if the request is not recorded. */
function draftOf(admin: Admin, call: Call, input: object, answer: Answer | null) {
  const { name: action, route } = call;
  const outcome = outcomeOf(answer);
  const isChange = action.startsWith("POST ");
  const isGuarded = includesRole(route.role ?? "viewer", "operator");
  const isRefused = outcome === "forbidden" || outcome === "sign_in";
  if (!isChange && !isGuarded && !isRefused) return null;
  if ("dryRun" in input && !isRefused && outcome !== "refused") return null;
  const isSignIn = route.role === null;
  const caller = isSignIn ? signedIn(outcome, answer) : callerOf(admin);
  // A name that does not exist may be a password or a token that was typed in the wrong place.
  const name = "name" in input ? String(input.name) : "";
  const isUnknown = isSignIn ? !own(admin.accounts.users, name) : outcome === "not_found";
  const fields = isUnknown ? {} : recordedFields(input, isChange);
  const shown = Object.keys(fields).length > 0 && { fields };
  return { ...caller, from: admin.requester.from, action, ...shown, outcome } satisfies AuditDraft;
}

/** For a request that was refused unread, returns the parts of its path that name something. */
function knownIn(state: ClusterState, { inPath = {} }: Call): object {
  const { volumes, initiators, repositories, projects, bricks, accounts } = state;
  const tables: Record<string, unknown>[] = [
    volumes,
    initiators,
    repositories,
    projects,
    bricks,
    accounts.users,
  ];
  const lists = [
    state.deleted,
    state.snapshots,
    state.mirrors,
    state.sites,
    state.receivers,
    accounts.tokens,
  ];
  const isKnown = (text: string) =>
    tables.some((table) => Object.hasOwn(table, text)) ||
    nameOf(state, text) !== undefined ||
    lists.some((list) =>
      Object.values<{ name: string }>(list ?? {}).some(({ name }) => name === text),
    );
  return Object.fromEntries(Object.entries(inPath).filter(([, text]) => isKnown(text)));
}

/** An id means nothing to a reader once its volume or snapshot is gone. */
function withNames(state: ClusterState, draft: AuditDraft): AuditDraft {
  const names = Object.values(draft.fields ?? {})
    .flat()
    .map((value) => [value, nameOf(state, String(value))])
    .filter(([, name]) => name !== undefined);
  return names.length === 0 ? draft : { ...draft, names: Object.fromEntries(names) };
}

function nameOf(state: ClusterState, id: string): string | undefined {
  if (!/^[0-9a-f]{32}$/.test(id)) return undefined;
  return (keptVolume(state, id) ?? snapshotById(state, id))?.name;
}

function outcomeOf(answer: Answer | null): string {
  if (answer === null) return "failed";
  return answer.status === 200 ? "ok" : (answer.body as { error: AdminFault }).error.code;
}

function signedIn(
  outcome: string,
  answer: Answer | null,
): Pick<AuditDraft, "who" | "role" | "project"> {
  if (outcome !== "ok") return {};
  const { user, role, project } = answer!.body as Session;
  return { who: `user ${user}`, role, ...(project && { project }) };
}

/** The command line proves only the cluster secret. The person's name is its own claim. */
function callerOf({ requester: { caller } }: Admin): Pick<AuditDraft, "who" | "role" | "project"> {
  if (caller === null) return {};
  const { account, by, role, project } = caller;
  if (account !== null) return { who: accountText(account), role, ...(project && { project }) };
  return { who: by === "" ? "cluster secret" : `cluster secret (${by})`, role };
}

/** The numbers of a read, such as its offset, are left out, so that its repeats are gathered. */
function recordedFields(input: object, isChange: boolean): Record<string, unknown> {
  const isPlain = (value: unknown): boolean =>
    typeof value === "object"
      ? Object.values(value ?? {}).every(isPlain)
      : typeof value === "number" || typeof value === "boolean";
  const fields = Object.entries(input).flatMap(([field, value]) => {
    if (typeof value?.ms === "number") return isChange ? [[field, timeOf(value.ms)]] : [];
    return recordedTexts.has(field) || (isChange && isPlain(value)) ? [[field, value]] : [];
  });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
}
