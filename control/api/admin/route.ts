import type { z } from "zod";
import type { Accounts, Role } from "../../../brick/cluster/accounts.ts";
import type { accountCommands } from "../../state/account-commands.ts";
import type { CommandOf } from "../../state/commands.ts";
import type { Attempts } from "../accounts/attempts.ts";
import type {
  AdminFaultCode,
  AdminReply,
  ClusterStatus,
  EventSummary,
  InitiatorSummary,
} from "../api.ts";
import type { AdminBackend } from "../backend.ts";
import type { Caller } from "../http/caller.ts";
import type { FaultCode, History, Traffic } from "../resources/cluster-resources.ts";

/** One thing that the HTTP API can do. */
export interface Route {
  /** GET looks and POST changes. */
  readonly method: "GET" | "POST";
  /** As "/v1/volumes/{name}": the parts in braces are fields of `input`. */
  readonly path: string;
  readonly summary: string;
  /** The role that it needs; null: anyone may call it. */
  readonly role: Role | null;
  /** The `endisk` commands that do the same. */
  readonly commands: readonly string[];
  /** What is not in the path comes in the query of a GET, and in the JSON body of a POST. */
  readonly input: z.ZodObject;
  readonly reply: z.ZodType;
  /** The reply is the first event of a stream, and further ones change it (live-io.ts). */
  readonly isStream?: true;
  /** The reply is no JSON, but a Buffer. */
  readonly isBytes?: true;
  act(context: RouteContext, input: never): Promise<RouteReply<unknown>>;
}

/** A route may refuse for more reasons than the brick behind it. */
export type RouteReply<Value> =
  | { readonly ok: true; readonly value: Value }
  | {
      readonly ok: false;
      readonly fault: { readonly code: RouteFaultCode; readonly message: string };
    };

export type RouteFaultCode = FaultCode | AdminFaultCode;

export interface RouteContext {
  /** Carries out changes in the caller's name. */
  readonly backend: AdminBackend;
  /** null: nobody who is known. Only routes without a role are called then. */
  readonly caller: Caller | null;
  /** The address that the request came from. */
  readonly from: string;
  /** The caller's session cookie, as the reply sets it. */
  readonly cookie: { set(secret: string): void; clear(): void };
  readonly accounts: AccountStore;
  readonly attempts: Attempts;
  wallMs(): number;
  log(line: string): void;
  readonly watch: ClusterWatch;
  /** The brick that answers, and its build. */
  readonly brick: number;
  readonly build: string;
  /** Seals CHAP secrets. */
  readonly clusterSecret: Buffer;
  /** Unpredictable bytes. */
  random(bytes: number): Buffer;
}

export type AccountCommand = CommandOf<keyof typeof accountCommands>;

export interface AccountStore {
  now(): Accounts;
  /** The certificate that browsers are shown, as PEM text; null: there is none. */
  certificate(): string | null;
  /** Resolves once `now` shows the change. `by`: who makes it, for the event log. */
  submit(command: AccountCommand, by: string): Promise<AdminReply<null>>;
}

/** Views of the whole cluster. What bricks report may be a second old. */
export interface ClusterWatch {
  /** With a cluster state at least as new as the call; a fault while there is no leader. */
  look(): Promise<AdminReply<ClusterView>>;
  /** The same from what this brick knows, which may be old while the cluster has no leader. */
  lookHere(): Promise<ClusterView>;
  /** Where browsers reach the bricks that run, as "https://10.0.0.1:3280". */
  addresses(): readonly string[];
  /** Names and addresses of the bricks' machines, except loopback. */
  hosts(): readonly string[];
  /** The last 15 minutes of a volume; null: of all together. */
  history(uuid: string | null): Promise<History>;
}

export interface ClusterView {
  readonly status: ClusterStatus;
  readonly initiators: readonly InitiatorSummary[];
  /** Oldest first. */
  readonly events: readonly EventSummary[];
  readonly activity: Activity;
}

/** What hosts do at all bricks now, by the uuid of the volume. */
export interface Activity {
  readonly traffic: ReadonlyMap<string, Traffic>;
  readonly connected: ReadonlyMap<string, readonly Connected[]>;
}

/** A host that has logged in to a volume. */
export interface Connected {
  readonly host: string;
  /** What it calls itself; "": nothing. */
  readonly alias: string;
  /** The brick of the portal that it uses. */
  readonly brick: number;
}

/** Checks that a row's schemas fit what it does. */
export function route<Input extends z.ZodObject, Reply extends z.ZodType>(
  row: Omit<Route, "input" | "reply" | "act"> & {
    readonly input: Input;
    readonly reply: Reply;
    act(context: RouteContext, input: z.output<Input>): Promise<RouteReply<z.input<Reply>>>;
  },
): Route {
  return row;
}

/** Answers from a fresh view of the cluster. */
export async function answerFrom<Value>(
  { watch }: RouteContext,
  pick: (view: ClusterView) => Value | Promise<Value>,
): Promise<AdminReply<Value>> {
  const view = await watch.look();
  return view.ok ? { ok: true, value: await pick(view.value) } : view;
}
