import { z } from "zod";
import { capital } from "../../state/counted-text.ts";
import { statusOfFault } from "../api.ts";
import { isCreating } from "../creating-routes.ts";
import { dryRunField, dryRunReply, hasDryRun } from "../dry-run/dry-run.ts";
import { fault } from "../resources/cluster-resources.ts";
import { sessionKeyHeader } from "./caller.ts";
import type { RouteTable } from "./dispatch.ts";

/**
 * Describes the HTTP API for programs: OpenAPI 3.1, made from the schemas of the routes. That takes
 * 200 ms, and any stranger can ask for it. So `pause` lets the brick serve hosts between two
 * routes.
 */
export async function openApi(routes: RouteTable, pause: () => Promise<void>): Promise<object> {
  const components: Record<string, object> = {};
  const schemaOf = (schema: z.ZodType) => withReferences(schema, components);
  const faultReply = {
    description: "Refused: the message says what was wrong, and what would be right",
    content: { "application/json": { schema: schemaOf(fault) } },
  };
  const texts = z.array(z.string()).optional().describe("the protection that the change has ended");
  const warnings = schemaOf(z.object({ warnings: texts }));
  const found = z.literal(true).optional().describe("with existOk: it was there already");
  const existed = schemaOf(z.object({ existed: found }));
  const dryRun = schemaOf(dryRunReply);
  const paths: Record<string, Record<string, object>> = {};
  for (const [name, route] of Object.entries(routes)) {
    await pause();
    const [method, path] = name.split(" ") as [string, string];
    const { summary, reply, role } = route;
    const input = hasDryRun(name, route)
      ? route.input.extend({ dryRun: dryRunField })
      : route.input;
    const extras = isCreating(name) ? [warnings, existed] : [warnings];
    const real = method === "POST" ? { allOf: [schemaOf(reply), ...extras] } : schemaOf(reply);
    const schema = hasDryRun(name, route) ? { anyOf: [real, dryRun] } : real;
    const content = route.isBytes
      ? { "application/octet-stream": {} }
      : {
          [route.isStream ? "text/event-stream" : "application/json"]: { schema },
        };
    paths[path] ??= {};
    paths[path][method.toLowerCase()] = {
      summary,
      operationId: operationOf(method, path),
      ...fieldsOf(method, path, schemaOf(input)),
      responses: {
        "200": { description: "Done", content },
        default: faultReply,
      },
      security: role === null ? [] : [{ token: [] }, { cookie: [], key: [] }],
      ...(role !== null && { "x-role": role }),
      ...(route.forProjects && { "x-for-projects": true }),
    };
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "END",
      version: "1",
      description:
        "Everything that the command line `endisk` does. GET reads and POST changes. " +
        `Status codes of refusals: ${JSON.stringify(statusOfFault)}.`,
    },
    paths,
    components: {
      schemas: components,
      securitySchemes: {
        token: { type: "http", scheme: "bearer" },
        cookie: { type: "apiKey", in: "cookie", name: "__Host-endisk-CLUSTER" },
        key: { type: "apiKey", in: "header", name: sessionKeyHeader },
      },
    },
  };
}

/** Derives an operation id: "GET /v1/volumes/{name}/history" becomes getVolumesNameHistory. */
function operationOf(method: string, path: string): string {
  const words = path.slice("/v1/".length).split(/[^A-Za-z0-9]+/);
  return `${method.toLowerCase()}${words.map(capital).join("")}`;
}

function fieldsOf(method: string, path: string, input: object): object {
  const { properties = {}, required = [] } = input as {
    properties?: Record<string, object>;
    required?: string[];
  };
  const inPath = [...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => name!);
  const others = Object.keys(properties).filter((name) => !inPath.includes(name));
  const parameter = (place: "path" | "query") => (name: string) => ({
    name,
    in: place,
    required: place === "path" || required.includes(name),
    schema: properties[name],
  });
  const parameters = [
    ...inPath.map(parameter("path")),
    ...(method === "GET" ? others.map(parameter("query")) : []),
  ];
  if (method === "GET") return { parameters };
  const schema = {
    type: "object",
    properties: Object.fromEntries(others.map((name) => [name, properties[name]])),
    required: required.filter((name) => others.includes(name)),
    additionalProperties: false,
  };
  const body = { content: { "application/json": { schema } } };
  return { parameters, requestBody: { required: schema.required.length > 0, ...body } };
}

/** Converts to JSON Schema, and moves named subschemas to `components`. */
function withReferences(schema: z.ZodType, components: Record<string, object>): object {
  // Zod's "input" mode keeps fields with defaults optional, and lets replies gain new fields.
  const made = z.toJSONSchema(schema, { io: "input", unrepresentable: "any" });
  const text = JSON.stringify(made).replaceAll('"#/$defs/', '"#/components/schemas/');
  const { $schema: _dialect, $defs = {}, ...rest } = JSON.parse(text);
  Object.assign(components, $defs);
  return rest;
}
