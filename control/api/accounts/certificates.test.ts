import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import type { Admin } from "../admin/admin.ts";
import { selfSignedCertificate } from "../self-signed.ts";
import { makeCertificate, useCertificate, wrongCertificate } from "./certificates.ts";

test("a certificate is made for bricks that have only loopback addresses", async () => {
  const admin = {
    state: { bricks: { 1: { status: "up", apiAddress: "127.0.0.1:3280" } } },
    agreedWallMs: async () => Date.UTC(2027, 0),
    deps: { random: (bytes: number) => Buffer.alloc(bytes, 1) },
    clusterSecret: Buffer.alloc(32, 7),
    change: async () => ({}),
  };
  const { names } = await makeCertificate(admin as unknown as Admin, []);
  assert.deepEqual(names, ["localhost"]);
});

test("a private key in the chain's file does not reach the cluster state unsealed", async () => {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const key = keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString();
  const times = { fromMs: 0, untilMs: Date.UTC(2040, 0) };
  const own = selfSignedCertificate({ keys, names: ["a"], serial: Buffer.from([1]), ...times });
  const chain = `${key}${own}${key}${own}`;
  assert.equal(wrongCertificate(chain, key, 1), null);
  const stored: string[] = [];
  const admin = {
    deps: { random: (bytes: number) => Buffer.alloc(bytes, 1) },
    clusterSecret: Buffer.alloc(32, 7),
    change: async (command: { chain: string }) => stored.push(command.chain),
  };
  await useCertificate(admin as unknown as Admin, { chain, key });
  assert.deepEqual(stored, [`${own}${own}`]);
});
