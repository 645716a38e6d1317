import type { z } from "zod";
import { includesRole } from "../../../brick/cluster/records/accounts.ts";
import { printable } from "../../../brick/printable.ts";
import { parseWithChoices } from "../../input/read-choice.ts";
import type { Admin, Caller } from "../admin/admin.ts";
import { outwaiting, Refusal, replyOf, WrongValuesRefusal } from "../admin/refusal.ts";
import type { Route } from "../admin/route.ts";
import { type AdminFault, type AdminFaultCode, statusOfFault } from "../api.ts";
import { dryRun, dryRunField, hasDryRun } from "../dry-run/dry-run.ts";
import { isChange, uncertainText } from "../uncertain.ts";
import type { CallerFault } from "./caller.ts";

/** Finds the route of a request, checks the request against it, and carries it out. */

export interface HttpRequest {
  readonly method: string;
  /** The path without the query, still percent-encoded. */
  readonly path: string;
  readonly query: URLSearchParams;
  readonly body: Buffer;
  /** Authenticates the request again, by what this brick knows now. */
  readonly callerNow?: () => CallerOrFault;
}

type CallerOrFault = Caller | CallerFault | null;

type Gate = Pick<Route, "role" | "forProjects">;

export interface HttpAnswer {
  readonly status: number;
  readonly body: object;
}

/** Routes by their method and path, as "GET /v1/volumes". */
export type RouteTable = Readonly<Record<string, Route>>;

export function faultAnswer(code: AdminFaultCode, message: string): HttpAnswer {
  return answerOf({ code, message });
}

/** A message may quote the request, and is shown in terminals. */
export function answerOf(fault: AdminFault): HttpAnswer {
  const error = { ...fault, message: fault.message.split("\n").map(printable).join("\n") };
  error.wrongValues &&= error.wrongValues.map(({ field, text }) => {
    return { field: printable(field), text: printable(text) };
  });
  return { status: statusOfFault[error.code], body: { error } };
}

/** Returns the refusal if the caller may not use the route, otherwise null. */
export function mayCall(route: Gate, caller: CallerOrFault): HttpAnswer | null {
  const fault = callerFault(route, caller);
  return fault && answerOf(fault);
}

function callerFault({ role, forProjects }: Gate, caller: CallerOrFault): CallerFault | null {
  if (caller !== null && !("role" in caller)) {
    // An expired token must not keep its caller from signing in.
    return role === null && caller.code === "sign_in" ? null : caller;
  }
  if (role === null) return null;
  if (caller === null) {
    const message =
      "sign in first; `endisk login`, run beside a brick, prints a link for those who have no password";
    return { code: "sign_in", message };
  }
  if (caller.project !== undefined && forProjects !== true) {
    return {
      code: "forbidden",
      message: `accounts of project ${caller.project} may not call this`,
    };
  }
  if (includesRole(caller.role, role)) return null;
  return { code: "forbidden", message: `this needs the role ${role}, and yours is ${caller.role}` };
}

interface Found {
  readonly name: string;
  readonly route: Route;
  readonly inPath: Readonly<Record<string, string>>;
}

export function findRoute(
  routes: RouteTable,
  { method, path }: Pick<HttpRequest, "method" | "path">,
): Found | HttpAnswer {
  const parts = decodedParts(path);
  const here = Object.entries(routes).flatMap(([name, route]) => {
    const inPath = parts === null ? null : matchPath(name.split(" ")[1]!, parts);
    return inPath === null ? [] : [{ name, route, inPath }];
  });
  const found = here.find(({ name }) => name.startsWith(`${method} `));
  if (found !== undefined) return found;
  if (here.length === 0) {
    return faultAnswer(
      "not_found",
      `there is no ${path}: GET /v1/openapi.json lists what there is`,
    );
  }
  const methods = here.map(({ name }) => name.split(" ")[0]).join(" or ");
  return { ...faultAnswer("invalid", `${method} ${path}: use ${methods}`), status: 405 };
}

function decodedParts(path: string): string[] | null {
  try {
    return path.split("/").map(decodeURIComponent);
  } catch {
    return null;
  }
}

function matchPath(pattern: string, parts: readonly string[]): Record<string, string> | null {
  const wanted = pattern.split("/");
  if (wanted.length !== parts.length) return null;
  const inPath: Record<string, string> = {};
  for (const [at, want] of wanted.entries()) {
    const part = parts[at]!;
    if (want.startsWith("{")) inPath[want.slice(1, -1)] = part;
    else if (want !== part) return null;
  }
  return inPath;
}

/** Runs the route, which the caller must have passed `mayCall` for. It rejects only on a bug. */
export async function carryOut(
  found: Found,
  request: HttpRequest,
  admin: Admin,
  onInput: (input: object) => void = () => {},
): Promise<HttpAnswer> {
  const { name, route } = found;
  let hasBegun = Promise.resolve(false);
  const reply = await replyOf(async () => {
    const { input, isDryRun } = checkedInput(found, request);
    onInput(isDryRun ? { ...input, dryRun: true } : input);
    const isManaging = includesRole(route.role ?? "viewer", "operator");
    if (needsLeader(name) && isManaging && !hasLease(admin)) await catchUp(route, request, admin);
    if (isDryRun) return dryRun(route, admin, input);
    const act = () => route.act(admin, input);
    if (!isChange(name)) return act();
    const actPatiently = () => outwaiting(admin.node.platform.clock, act);
    const acting = isManaging ? admin.withWarnings(actPatiently) : act();
    // The route has run up to its first wait. If that is a read which fails, it has done nothing.
    hasBegun = Promise.allSettled([admin.lastRead]).then(([read]) => read.status === "fulfilled");
    return acting;
  });
  if (reply.ok) return { status: 200, body: reply.value as object };
  const { code, message, askAnother } = reply.fault;
  // The change may have committed before the leader was lost, so the client must not just retry.
  if (askAnother && (await hasBegun)) return faultAnswer(code, uncertainText(message, name));
  const switches = advisedSwitches(route, message);
  return answerOf({ ...reply.fault, ...(switches.length > 0 && { switches }) });
}

/** Messages name the command line's options. Those in `backticks` belong to another command. */
function advisedSwitches({ input: { shape } }: Route, message: string): string[] {
  const options = message.replace(/`[^`]*`/g, "").match(/(?<= --)[a-z-]+/g) ?? [];
  return [...new Set(options)]
    .map((option) => option.replace(/-(\w)/g, (_dash, letter: string) => letter.toUpperCase()))
    .filter((field) => typeOf(shape, field) === "boolean");
}

/**
 * Without a lease, a brick looks for the leader before any change, so that the client can fail
 * over. It was cut off or has just started, so it may learn only now that the caller was revoked.
 */
async function catchUp(route: Route, { callerNow }: HttpRequest, admin: Admin): Promise<void> {
  await admin.fresh();
  const fault = callerNow && callerFault(route, callerNow());
  if (fault) throw new Refusal(fault.code, fault.message);
}

function needsLeader(route: string): boolean {
  return route.startsWith("POST ") && route !== "POST /v1/force-quorum";
}

function hasLease({ node }: Admin): boolean {
  return node.control.leaseValid(node.platform.clock.nowMs());
}

function checkedInput({ name, route, inPath }: Found, { method, query, body }: HttpRequest) {
  const { shape } = route.input;
  if (method !== "GET" && query.size > 0) {
    throw new Refusal("invalid", `a ${method} takes no query: send its fields as a JSON body`);
  }
  const keys = [...query.keys()].sort();
  const repeated = keys.find((key, at) => key === keys[at + 1]);
  if (repeated !== undefined) {
    throw new Refusal("invalid", `field ${JSON.stringify(repeated)} is repeated: give it once`);
  }
  const sent = method === "GET" ? parsedTexts(shape, Object.fromEntries(query)) : jsonIn(body);
  const { dryRun: isDryRun, ...others } = sent as { dryRun?: unknown };
  const given = hasDryRun(name, route) ? others : sent;
  const fields = Object.keys(shape).filter((field) => !(field in inPath));
  const unknown = Object.keys(given).find((field) => !fields.includes(field));
  if (unknown !== undefined) {
    const known = fields.length === 0 ? "it takes none" : `it takes ${fields.join(", ")}`;
    throw new Refusal("invalid", `unknown field ${JSON.stringify(unknown)}: ${known}`);
  }
  if (!dryRunField.safeParse(isDryRun).success) {
    throw new Refusal("invalid", "dryRun must be true or false");
  }
  const whole = { ...given, ...parsedTexts(shape, inPath) };
  const checked = parseWithChoices(route.input, whole);
  if (!checked.success) throw new WrongValuesRefusal(checked.error, whole, hiddenFields);
  const [ignored] = [...droppedKeys(whole, checked.data), ...idleFields(route, whole)];
  if (ignored !== undefined) throw new Refusal("invalid", `${ignored}; leave it out`);
  return { input: checked.data, isDryRun: isDryRun === true };
}

/** A schema drops unknown keys of inner objects, and the key `__proto__` of a record, silently. */
function droppedKeys(given: unknown, parsed: unknown, path = ""): string[] {
  if (typeof given !== "object" || typeof parsed !== "object" || !given || !parsed) return [];
  return Object.entries(given).flatMap(([key, value]) =>
    Object.hasOwn(parsed, key)
      ? droppedKeys(value, Reflect.get(parsed, key), `${path}${key}.`)
      : `unknown field ${JSON.stringify(path + key)}`,
  );
}

function idleFields({ needs = {}, excludes = {} }: Route, given: Record<string, unknown>) {
  const has = (field: string) => (given[field] ?? false) !== false;
  const lone = Object.entries(needs).filter(([field, other]) => has(field) && !has(other));
  const overruled = Object.entries(excludes).filter((fields) => fields.every(has));
  return [
    ...lone.map(([field, other]) => `${field} means nothing without ${other}`),
    ...overruled.map(([field, other]) => `${field} means nothing with ${other}`),
  ];
}

/** Paths and queries have only text. This parses it where the schema wants a number or boolean. */
function parsedTexts(shape: z.ZodObject["shape"], texts: Readonly<Record<string, string>>) {
  const parse = (field: string, text: string): unknown => {
    const type = typeOf(shape, field);
    if (type === "number" && /^-?\d+(?:\.\d+)?$/.test(text)) return Number(text);
    return type === "boolean" && /^(?:true|false)$/.test(text) ? text === "true" : text;
  };
  return Object.fromEntries(Object.entries(texts).map(([key, text]) => [key, parse(key, text)]));
}

function typeOf(shape: z.ZodObject["shape"], field: string): string | undefined {
  let def = Object.hasOwn(shape, field) ? shape[field].def : {};
  while ("innerType" in def) def = def.innerType.def;
  return def.type;
}

function jsonIn(body: Buffer): object {
  if (body.length === 0) return {};
  try {
    const json: unknown = JSON.parse(body.toString("utf8"));
    if (typeof json === "object" && json !== null && !Array.isArray(json)) return json;
  } catch {
    // Fall through: malformed JSON gets the same error as JSON that is not an object.
  }
  throw new Refusal("invalid", 'the body is not a JSON object, as {"name": "disk1"}');
}

/** Error messages never show the values of these fields. */
const hiddenFields: ReadonlySet<unknown> = new Set([
  "secret",
  "password",
  "newPassword",
  "code",
  "token",
  "key",
  "secretAccessKey",
  "url",
]);
