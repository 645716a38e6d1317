import type { z } from "zod";
import type { AdminFault, AdminReply } from "../api.ts";
import type { DryRun } from "../dry-run/dry-run.ts";
import type { routes } from "../http/routes.ts";

/**
 * The typed API client, independent of the transport. The command line, the dashboard and the
 * simulator each supply a `Send`. Only the routes' types are imported, so a client loads none of
 * the server's code.
 */

type Routes = typeof routes;

/** A method and a path, as "POST /v1/volumes/{name}/pin". */
export type RouteName = keyof Routes;
export type InputOf<Name extends RouteName> = z.input<Routes[Name]["input"]>;
export type ReplyOf<Name extends RouteName> = z.output<Routes[Name]["reply"]>;

/** The fields may be left out if the route requires none. */
export type FieldsOf<Name extends RouteName> =
  Record<never, never> extends InputOf<Name> ? [fields?: InputOf<Name>] : [fields: InputOf<Name>];

/** Calls a route. A list that comes in pages is fetched whole, unless the fields have a `limit`. */
export type Api = <Name extends RouteName>(
  route: Name,
  ...fields: FieldsOf<Name>
) => Promise<AdminReply<ReplyOf<Name>>>;

export interface ApiRequest {
  readonly route: RouteName;
  readonly method: "GET" | "POST";
  /** The URL path, including the query string. */
  readonly path: string;
  /** JSON text; empty for a GET. */
  readonly body: string;
  /** It changes nothing, so it can be sent again. */
  readonly isDryRun?: boolean;
}

export type Send = (request: ApiRequest) => Promise<AdminReply<unknown>>;

/** The page size for fetching the rest of a list: the server's maximum (admin/lists.ts). */
const pageItemsMax = 10_000;

export function apiOver(send: Send): Api {
  const call = async (route: RouteName, fields: object = {}) => {
    let reply = await send(requestOf(route, fields));
    if (route.startsWith("POST")) return reply;
    const items: unknown[] = [];
    while (reply.ok && isPage(reply.value) && !("limit" in fields)) {
      const { items: more, next: after } = reply.value;
      items.push(...more);
      if (after === undefined) return { ok: true, value: { items } };
      reply = await send(requestOf(route, { ...fields, after, limit: pageItemsMax }));
    }
    return reply;
  };
  return call as Api;
}

/** These routes delete and replace nothing, so a client need not try them in a dry run first. */
const onlyAdding =
  /^POST \/v1\/(?:session.*|volumes|snapshots|backups|sites|mirrors|mounts|projects|receivers|settings|rebalance|login-links|(?:join|site)-tokens|.*\/(?:attach-tokens|clone|restore|lock|confirm|test|verify|digests|limit|use))$/;

/** Whether the route can delete or replace more than a setting, or the caller's own session. */
export function mayLose(route: string): boolean {
  return route.startsWith("POST") && !onlyAdding.test(route);
}

/** Whether a call with `existOk` has found what it would have created. */
export function hasExisted(reply: unknown): boolean {
  return (reply as { existed?: true }).existed === true;
}

/** Asks what a change would do, without making it. It is refused as the change would be. */
export function dryRunAt(api: Api, route: RouteName, fields: object = {}) {
  return api(route, { ...fields, dryRun: true } as never) as Promise<AdminReply<DryRun>>;
}

/** The reply to any change may say which protection has ended by it. */
export function warningsIn(reply: AdminReply<unknown>): readonly string[] {
  return (reply.ok && (reply.value as { warnings?: string[] }).warnings) || [];
}

function isPage(value: unknown): value is { items: unknown[]; next?: string } {
  return typeof value === "object" && value !== null && "items" in value;
}

function requestOf(route: RouteName, fields: object): ApiRequest {
  const [method, pattern] = route.split(" ") as ["GET" | "POST", string];
  const rest = new Map(Object.entries(fields).filter(([, value]) => value !== undefined));
  const path = pattern.replace(/\{(\w+)\}/g, (_braces, field: string) => {
    const text = encodeURIComponent(String(rest.get(field)).toWellFormed());
    rest.delete(field);
    return text;
  });
  const others = Object.fromEntries(rest);
  const isDryRun = others.dryRun === true;
  if (method === "POST") return { route, method, path, body: JSON.stringify(others), isDryRun };
  const query = rest.size === 0 ? "" : `?${new URLSearchParams(others)}`;
  return { route, method, path: `${path}${query}`, body: "" };
}

/** Reads a brick's answer. Throws if it is not JSON. */
export function replyIn(status: number, text: string | Buffer): AdminReply<unknown> {
  if (typeof text !== "string") return { ok: true, value: text };
  const value = JSON.parse(text);
  return status === 200 ? { ok: true, value } : { ok: false, fault: value.error as AdminFault };
}
