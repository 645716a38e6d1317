import assert from "node:assert/strict";
import { test } from "node:test";
import { goldenText, versionsWith } from "./golden-folders.ts";
import { type ApiDescription, apiDescription, breakingChanges, publicNames } from "./interfaces.ts";

test("the API only adds to each golden one", async () => {
  for (const version of versionsWith("openapi.json")) {
    const then = JSON.parse(goldenText(version, "openapi.json"));
    assert.deepEqual(breakingChanges(then, await apiDescription()), []);
  }
});

test("all golden commands, options, metrics, events and problems remain", async () => {
  for (const version of versionsWith("names.txt")) {
    const then = goldenText(version, "names.txt").trimEnd().split("\n");
    const now = new Set(await publicNames());
    assert.deepEqual(
      then.filter((name) => !now.has(name)),
      [],
    );
  }
});

test("a field may be added, but neither be removed, nor be newly required of a client", () => {
  const apiWith = (input: string[], reply: string[], required: string[] = []): ApiDescription => {
    const body = (fields: string[]) => {
      const properties = Object.fromEntries(fields.map((name) => [name, { type: "string" }]));
      return { content: { json: { schema: { allOf: [{ properties, required }] } } } };
    };
    const post = { requestBody: body(input), responses: { 200: body(reply) } };
    return { paths: { "/a": { post } }, components: { schemas: {} } };
  };
  const changesTo = (after: ApiDescription) => breakingChanges(apiWith(["x"], ["y"]), after).join();
  assert.equal(changesTo(apiWith(["x", "z"], ["y", "z"])), "");
  assert.match(changesTo(apiWith([], ["y"])), /no longer: POST \/a input.x exists/);
  assert.match(changesTo(apiWith(["x"], ["z"])), /no longer: POST \/a reply 200.y exists/);
  assert.equal(changesTo(apiWith(["x", "z"], ["y"], ["z"])), "POST /a input.z must be given");
});
