import assert from "node:assert/strict";
import { test } from "node:test";
import { certificateText } from "./certificate.ts";

test("a self-signed certificate is not said to be END's own, since an admin may have made it", () => {
  const shown = { names: ["a"], validUntil: "2030-01-01T00:00:00Z", fingerprint: "", pem: "" };
  assert.match(certificateText({ ...shown, selfSigned: true }), /^signed by +its own key: /m);
});
