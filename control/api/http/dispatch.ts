import type { z } from "zod";
import { wrongValuesText } from "../../state/wrong-values.ts";
import type { Route, RouteContext, RouteFaultCode } from "../admin/route.ts";
import type { Fault, FaultCode } from "../resources/cluster-resources.ts";
import { uncertainText } from "../uncertain.ts";
import type { Caller, CallerFault } from "./caller.ts";

/** Finds the route of a request, checks the request against it, and carries it out. */

export interface HttpRequest {
  readonly method: string;
  /** Without the query, as it came. */
  readonly path: string;
  readonly query: URLSearchParams;
  readonly body: Buffer;
}

export interface HttpAnswer {
  readonly status: number;
  readonly body: object;
}

/** RFC 9110 §15; 507 is of RFC 4918 §11.5. */
export const statusOfFault = {
  invalid: 400,
  sign_in: 401,
  forbidden: 403,
  not_found: 404,
  exists: 409,
  conflict: 409,
  too_large: 413,
  too_many: 429,
  no_space: 507,
  unavailable: 503,
  failed: 500,
} as const satisfies Record<FaultCode, number>;

export function faultAnswer(code: FaultCode, message: string): HttpAnswer {
  return { status: statusOfFault[code], body: { error: { code, message } } satisfies Fault };
}

/** `refused` is the cluster's word for a wrong secret or token. */
const codeOf = (code: RouteFaultCode): FaultCode => (code === "refused" ? "forbidden" : code);

/** Why the caller may not use the route; null: it may. */
export function mayCall(
  { role }: Pick<Route, "role">,
  caller: Caller | CallerFault | null,
): HttpAnswer | null {
  const isKnown = caller !== null && "role" in caller;
  if (caller !== null && !isKnown) {
    const { code, message } = caller;
    // Somebody who signs in anew may still have an old token.
    return role === null && code === "sign_in" ? null : faultAnswer(code, message);
  }
  if (role === null) return null;
  if (!isKnown) {
    const message =
      "sign in first; `endisk login`, run beside a brick, prints a link for those who have no password";
    return faultAnswer("sign_in", message);
  }
  if (role === "viewer" || caller.role === "admin") return null;
  return faultAnswer("forbidden", "you may look, but not change anything");
}

interface Found {
  readonly route: Route;
  readonly inPath: Readonly<Record<string, string>>;
}

export function findRoute(
  routes: readonly Route[],
  { method, path }: Pick<HttpRequest, "method" | "path">,
): Found | HttpAnswer {
  const parts = decodedParts(path);
  const here = routes.flatMap((route) => {
    const inPath = parts === null ? null : matchPath(route.path, parts);
    return inPath === null ? [] : [{ route, inPath }];
  });
  // "/v1/volumes/x" may also fit a longer pattern's braces, so the first row counts.
  const found = here.find(({ route }) => route.method === method);
  if (found !== undefined) return found;
  if (here.length === 0) {
    return faultAnswer(
      "not_found",
      `there is no ${path}: GET /v1/openapi.json lists what there is`,
    );
  }
  const methods = here.map(({ route }) => route.method).join(" or ");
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

export async function carryOut(
  { route, inPath }: Found,
  request: HttpRequest,
  context: RouteContext,
): Promise<HttpAnswer> {
  const given = givenFields(route, request);
  if (typeof given === "string") return faultAnswer("invalid", given);
  const fields = Object.keys(route.input.shape).filter((field) => !(field in inPath));
  const unknown = Object.keys(given).find((field) => !fields.includes(field));
  if (unknown !== undefined) {
    const known = fields.length === 0 ? "it takes none" : `it takes ${fields.join(", ")}`;
    return faultAnswer("invalid", `unknown field ${JSON.stringify(unknown)}: ${known}`);
  }
  const whole = { ...given, ...inPath };
  const checked = route.input.safeParse(whole);
  if (!checked.success) return faultAnswer("invalid", wrongInput(checked.error, whole));
  const reply = await route.act(context, checked.data as never);
  if (reply.ok) return { status: 200, body: reply.value as object };
  const { code, message } = reply.fault;
  // The leader may have been lost between a change and the look at its result.
  const isUncertain = route.method === "POST" && "askAnother" in reply.fault;
  return faultAnswer(codeOf(code), isUncertain ? uncertainText(message, route.path) : message);
}

/** The fields of the query or the body; a text says what is wrong with them. */
function givenFields(route: Route, { query, body }: HttpRequest): Record<string, unknown> | string {
  if (route.method === "GET") return Object.fromEntries(query);
  if (body.length === 0) return {};
  try {
    const json: unknown = JSON.parse(body.toString("utf8"));
    if (typeof json === "object" && json !== null && !Array.isArray(json)) return { ...json };
  } catch {
    // The answer is the same as for JSON that is no object.
  }
  return 'the body is not a JSON object, as {"name": "disk1"}';
}

const hiddenFields: ReadonlySet<unknown> = new Set([
  "secret",
  "password",
  "code",
  "key",
  "secretAccessKey",
]);

function wrongInput(error: z.ZodError, whole: unknown): string {
  return wrongValuesText(error, whole, hiddenFields);
}
