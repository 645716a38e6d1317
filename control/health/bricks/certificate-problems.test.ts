import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { selfSignedCertificate } from "../../api/self-signed.ts";
import { healthyInput, withBrick, withState } from "../testing/healthy-input.ts";
import { certificateProblems } from "./certificate-problems.ts";

test("an address that the certificate lacks is reported, with a command that keeps its names", () => {
  const chain = selfSignedCertificate({
    keys: generateKeyPairSync("ec", { namedCurve: "P-256" }),
    names: ["10.0.0.1", "10.0.0.2", "fd00::3", "san.example"],
    ...{ serial: Buffer.of(1), fromMs: 0, untilMs: Date.UTC(2099) },
  });
  const facts = withState(healthyInput(), { certificate: { chain, sealedKey: "ab" } });
  const at = (host: string) =>
    certificateProblems(withBrick(facts, 3, { apiAddress: `${host}:1` }));
  assert.deepEqual(["[fd00::3]", "san.example", "127.0.0.1"].flatMap(at), []);
  const [problem] = at("10.1.0.3");
  assert.equal(problem?.what, "the certificate for browsers is not valid for 10.1.0.3");
  assert.match(problem.advice, /`endisk certificate make --name san.example`/);
});
