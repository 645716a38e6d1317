import assert from "node:assert/strict";
import { generateKeyPairSync, X509Certificate } from "node:crypto";
import { test } from "node:test";
import { selfSignedCertificate } from "./self-signed.ts";

const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
const fromMs = Date.UTC(2026, 11, 24);

function made(names: readonly string[], untilMs = Date.UTC(2028, 0, 31), serial = "00ff01") {
  const wanted = { keys, names, serial: Buffer.from(serial, "hex"), fromMs, untilMs };
  return new X509Certificate(selfSignedCertificate(wanted));
}

test("a certificate is self-signed, and valid only for the given names", () => {
  const names = ["brick1.example", "10.0.0.1", "2001:db8::1:0:7", "::1"];
  const certificate = made(names);
  assert.ok(certificate.verify(keys.publicKey));
  assert.ok(certificate.checkIssued(certificate));
  assert.ok(certificate.checkPrivateKey(keys.privateKey));
  assert.ok(!certificate.ca);
  assert.equal(certificate.checkHost("brick1.example"), "brick1.example");
  assert.equal(certificate.checkHost("brick2.example"), undefined);
  for (const name of names.slice(1)) assert.equal(certificate.checkIP(name), name, name);
  assert.equal(certificate.checkIP("10.0.0.2"), undefined);
});

test("a certificate has the given validity and serial number, also after 2049", () => {
  const certificate = made(["a"], Date.UTC(2051, 5, 7, 8, 9, 10));
  assert.equal(certificate.validFromDate.getTime(), fromMs);
  assert.equal(certificate.validToDate.toISOString(), "2051-06-07T08:09:10.000Z");
  assert.equal(certificate.serialNumber, "FF01");
});

test("a certificate can have 200 names", () => {
  const names = Array.from({ length: 200 }, (_, at) => `brick${at}.storage.example`);
  assert.equal(made(names).checkHost("brick199.storage.example"), "brick199.storage.example");
});
