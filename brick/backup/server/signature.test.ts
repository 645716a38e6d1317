import assert from "node:assert/strict";
import { test } from "node:test";
import { signatureFault } from "./signature.ts";

/** The credentials and signatures are those of Amazon's own examples. */
const credentials = {
  accessKeyId: "AKIAIOSFODNN7EXAMPLE",
  secretAccessKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
};
const nowMs = Date.UTC(2013, 4, 24);
const emptySum = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

function signed(target: string, more: Record<string, string>, names: string, signature: string) {
  const scope = "20130524/us-east-1/s3/aws4_request";
  return {
    method: "GET",
    target,
    headers: {
      host: "examplebucket.s3.amazonaws.com",
      "x-amz-content-sha256": emptySum,
      "x-amz-date": "20130524T000000Z",
      ...more,
      authorization: `AWS4-HMAC-SHA256 Credential=${credentials.accessKeyId}/${scope}, SignedHeaders=${names}, Signature=${signature}`,
    },
  };
}

const read = signed(
  "/test.txt",
  { range: "bytes=0-9" },
  "host;range;x-amz-content-sha256;x-amz-date",
  "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
);
const list = signed(
  "/?max-keys=2&prefix=J",
  {},
  "host;x-amz-content-sha256;x-amz-date",
  "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
);

test("Amazon's own examples are accepted", () => {
  assert.equal(signatureFault(read, credentials, nowMs), null);
  assert.equal(signatureFault(list, credentials, nowMs), null);
});

test("a request that is altered, expired or signed with another key is refused", () => {
  const refused = (change: Partial<typeof read>, otherNowMs = nowMs) =>
    signatureFault({ ...read, ...change }, credentials, otherNowMs);
  assert.equal(refused({ target: "/other.txt" }), "SignatureDoesNotMatch");
  assert.equal(refused({ target: "/%" }), "SignatureDoesNotMatch");
  assert.equal(refused({ method: "DELETE" }), "SignatureDoesNotMatch");
  assert.equal(refused({ headers: {} as typeof read.headers }), "AccessDenied");
  const withSum = { ...read.headers, "content-md5": "1B2M2Y8AsgTpgAmY7PhCfg==" };
  assert.equal(refused({ headers: withSum }), "AccessDenied");
  assert.equal(refused({}, nowMs + 16 * 60_000), "RequestTimeTooSkewed");
  assert.equal(refused({}, nowMs - 16 * 60_000), "RequestTimeTooSkewed");
  const other = { ...credentials, accessKeyId: "other" };
  assert.equal(signatureFault(read, other, nowMs), "InvalidAccessKeyId");
  const wrong = { ...credentials, secretAccessKey: "wrong" };
  assert.equal(signatureFault(read, wrong, nowMs), "SignatureDoesNotMatch");
});
