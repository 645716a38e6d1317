import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { carryOut, findRoute, type HttpAnswer } from "./dispatch.ts";

/** Routes that answer with what they were given. */
const echo = {
  summary: "",
  role: "viewer",
  commands: [],
  reply: z.object({ got: z.any() }),
} as const;
const routes = {
  "GET /v1/things": route({
    ...echo,
    input: z.object({ limit: z.int().default(5), all: z.boolean().optional() }),
    act: async (_admin, got) => ({ got }),
  }),
  "POST /v1/things/{name}/paint": route({
    ...echo,
    input: z.object({ name: z.string().max(20), colour: z.string(), secret: z.int().optional() }),
    act: async (_admin, got) => ({ got }),
  }),
  "GET /v1/loss": route({
    ...echo,
    input: z.object({ acceptLoss: z.boolean().default(false), now: z.boolean().optional() }),
    act: async () => {
      throw new Refusal("conflict", "use --accept-loss or --peer, or `endisk prune --now`");
    },
  }),
};

async function ask(method: string, url: string, body = ""): Promise<HttpAnswer> {
  const [path, query] = url.split("?");
  const found = findRoute(routes, { method, path: path! });
  if ("status" in found) return found;
  const request = { method, path: path!, query: new URLSearchParams(query), body };
  return carryOut(found, { ...request, body: Buffer.from(body) }, {} as Admin);
}

const fault = async (method: string, url: string, body?: string) => {
  const { status, body: said } = await ask(method, url, body);
  const { code, message } = (said as { error: { code: string; message: string } }).error;
  return `${status} ${code}: ${message}`;
};

test("fields come from the path, the query of a GET and the body of a POST", async () => {
  assert.deepEqual((await ask("GET", "/v1/things")).body, { got: { limit: 5 } });
  assert.deepEqual((await ask("GET", "/v1/things?limit=7")).body, { got: { limit: 7 } });
  assert.deepEqual((await ask("GET", "/v1/things?all=true")).body, {
    got: { limit: 5, all: true },
  });
  assert.match(
    await fault("GET", "/v1/things?limit=7x"),
    /^400 invalid: limit "7x" must be a number/,
  );
  const painted = await ask("POST", "/v1/things/a%2Fb/paint", '{"colour": "red"}');
  assert.deepEqual(painted.body, { got: { name: "a/b", colour: "red" } });
  assert.equal(
    await fault("POST", "/v1/things/a/paint?secret=1", '{"colour": "red"}'),
    "400 invalid: a POST takes no query: send its fields as a JSON body",
  );
});

test("an error that quotes the request cannot steer a terminal", async () => {
  const said = await fault("POST", "/v1/things/a/paint", '{"\u009b2J\u202e": 1}');
  assert.match(said, /unknown field "\?2J\?"/);
});

test("an unknown path or method gets an error that names the alternatives", async () => {
  const help = "GET /v1/openapi.json lists what there is";
  assert.equal(await fault("GET", "/v1/thing"), `404 not_found: there is no /v1/thing: ${help}`);
  assert.equal(await fault("GET", "/v1/%zz"), `404 not_found: there is no /v1/%zz: ${help}`);
  assert.equal(await fault("PUT", "/v1/things"), "405 invalid: PUT /v1/things: use GET");
});

test("a validation error shows the invalid field and its value, unless it is a secret", async () => {
  const paint = (body: string) => fault("POST", "/v1/things/x/paint", body);
  assert.equal(await paint("{}"), "400 invalid: colour is missing");
  assert.equal(
    await paint('{"color": "red"}'),
    '400 invalid: unknown field "color": it takes colour, secret',
  );
  assert.equal(await paint('{"colour": 5}'), "400 invalid: colour 5 must be text");
  assert.equal(
    await paint('{"colour": "red", "secret": "hunter2"}'),
    "400 invalid: secret must be a number",
  );
  const noObject = '400 invalid: the body is not a JSON object, as {"name": "disk1"}';
  for (const body of ["[]", "5", "null", "colour=red"]) assert.equal(await paint(body), noObject);
  assert.equal(
    await paint('{"name": "y", "colour": "red"}'),
    '400 invalid: unknown field "name": it takes colour, secret',
  );
});

test("a field that a query has twice is refused", async () => {
  assert.match(await fault("GET", "/v1/things?limit=1&all=true&limit=2"), /"limit" is repeated/);
});

test("an error lists its invalid fields, and the route's switches that it advises", async () => {
  const wrongValues = [
    { field: "name", text: `"${"x".repeat(21)}" must have at most 20 characters` },
  ];
  const long = await ask("POST", `/v1/things/${"x".repeat(21)}/paint`, '{"colour": "red"}');
  assert.partialDeepStrictEqual(long.body, { error: { wrongValues } });
  const { error } = (await ask("GET", "/v1/loss")).body as { error: { switches: string[] } };
  assert.deepEqual(error.switches, ["acceptLoss"]);
});
