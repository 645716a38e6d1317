import assert from "node:assert/strict";
import { test } from "node:test";
import { initiatorName } from "../../control/state/hosts/access-schema.ts";
import {
  chapSecretOf,
  hostNameOf,
  newPrivateKey,
  nodeIdOf,
  nodeIn,
  publicationIn,
  publicKeyOf,
  publishContextOf,
} from "./publication.ts";

const nodeKey = newPrivateKey();
const node = { name: "worker-1.example.org", publicKey: publicKeyOf(nodeKey) };

test("controller and node derive one secret, and another for each publication and volume", () => {
  const [first, second] = [newPrivateKey(), newPrivateKey()];
  const secret = chapSecretOf(first, node.publicKey, "a");
  assert.match(secret!, /^[\w-]{32}$/);
  assert.equal(chapSecretOf(nodeKey, publicKeyOf(first), "a"), secret);
  assert.notEqual(chapSecretOf(second, node.publicKey, "a"), secret);
  assert.notEqual(chapSecretOf(first, node.publicKey, "b"), secret);
});

test("a public key of small order gives no secret", () => {
  assert.equal(chapSecretOf(nodeKey, Buffer.alloc(32).toString("base64url"), "a"), null);
});

test("the longest node name gives an id within 128 bytes and a valid iSCSI name", () => {
  const long = { ...node, name: "n".repeat(253) };
  assert.ok(nodeIdOf(long).length <= 128);
  assert.equal(hostNameOf(nodeIn(nodeIdOf(long))!), hostNameOf(long));
  initiatorName.parse(hostNameOf(long));
  assert.deepEqual(nodeIn(nodeIdOf(node)), node);
  assert.equal(nodeIn("worker-1"), null);
});

test("a publish context is read back, and refused if a part is missing or malformed", () => {
  const portal = { portalAddress: "[fd00::1]:3260", apiAddress: "[fd00::1]:3280" };
  const publication = {
    target: "iqn.2026-11.endisk:pvc-1",
    wwn: "6".repeat(32),
    publicKey: node.publicKey,
    isReadOnly: true,
    portals: [{ brick: 7, machine: "7", isUp: true, ...portal }],
  };
  const context = publishContextOf(publication);
  assert.deepEqual(publicationIn(context), publication);
  for (const key of ["target", "wwn", "publicKey", "portal-7", "api-7"]) {
    const { [key]: _removed, ...rest } = context;
    assert.throws(() => publicationIn(rest), { code: "INVALID_ARGUMENT" }, key);
    assert.throws(() => publicationIn({ ...rest, [key]: "../x" }), { code: "INVALID_ARGUMENT" });
  }
});
