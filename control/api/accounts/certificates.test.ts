import assert from "node:assert/strict";
import { test } from "node:test";
import type { Admin } from "../admin/admin.ts";
import { makeCertificate } from "./certificates.ts";

test("a certificate is made for bricks that have only loopback addresses", async () => {
  const admin = {
    state: { bricks: { 1: { status: "up", apiAddress: "127.0.0.1:3280" } } },
    wallMs: () => Date.UTC(2027, 0),
    deps: { random: (bytes: number) => Buffer.alloc(bytes, 1), clusterSecret: Buffer.alloc(32, 7) },
    change: async () => ({}),
  };
  const { names } = await makeCertificate(admin as unknown as Admin, []);
  assert.deepEqual(names, ["localhost"]);
});
