import assert from "node:assert/strict";
import { test } from "node:test";
import type { RouteContext } from "../admin/route.ts";
import { makeCertificate } from "./certificates.ts";

test("a certificate is made for bricks that have only loopback addresses", async () => {
  const context = {
    caller: { by: "ada" },
    wallMs: () => Date.UTC(2027, 0),
    random: (bytes: number) => Buffer.alloc(bytes, 1),
    clusterSecret: Buffer.alloc(32, 7),
    accounts: { submit: async () => ({ ok: true, value: null }) },
  };
  const reply = await makeCertificate(context as unknown as RouteContext, []);
  assert.deepEqual(reply.ok && reply.value.names, ["localhost"]);
});
