import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { replyIn } from "./api-server-io.ts";

const schema = z.object({ metadata: z.object({ resourceVersion: z.string() }) });

function assertRefused(status: number, answer: unknown, why: string): void {
  const message = `Kubernetes' API server: ${why}`;
  assert.throws(() => replyIn(schema, status, answer), { message });
}

test("a refusal of the API server keeps its reason, but no secret that it quotes", () => {
  const bytes = Buffer.alloc(32, 0xfb);
  const refusal = (value: string) => `secrets "endisk-cluster" is forbidden: {"key":"${value}"}`;
  for (const secret of [bytes.toString("hex"), bytes.toString("base64url")]) {
    for (const quoted of [secret, btoa(secret)]) {
      assertRefused(403, { message: refusal(quoted) }, refusal("(hidden)"));
    }
  }
});

test("a malformed answer of the API server is refused by the name of its field", () => {
  assertRefused(200, { metadata: {} }, "its answer has no valid metadata.resourceVersion");
  assertRefused(200, [], "its answer has no valid object");
  assertRefused(500, { message: 7 }, "status 500");
});
