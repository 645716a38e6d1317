import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { route } from "../admin/route.ts";
import { openApi } from "./openapi.ts";

test("the description is made route by route, with a pause for the data path before each", async () => {
  const steps: string[] = [];
  const routeNamed = (name: string) =>
    route({
      summary: "",
      role: null,
      input: z.object({}),
      reply: z.lazy(() => {
        if (!steps.includes(name)) steps.push(name);
        return z.object({});
      }),
      act: async () => ({}),
    });
  const routes = { "GET /v1/a": routeNamed("a"), "GET /v1/b": routeNamed("b") };
  await openApi(routes, async () => void steps.push("pause"));
  assert.deepEqual(steps, ["pause", "a", "pause", "b"]);
});
