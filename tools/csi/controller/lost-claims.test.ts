import assert from "node:assert/strict";
import fs from "node:fs";
import { createServer } from "node:https";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import type { Api } from "../../../control/api/client/api-call.ts";
import { listening, loopbackCertificate } from "../../../control/notify/testing/receivers-io.ts";
import { claimKeys } from "../claims/claim-labels.ts";
import { requireNewClaim } from "./lost-claims-io.ts";

test("a claim with another cluster's backup is empty only if its annotation asks for that", async (t) => {
  const certificate = loopbackCertificate();
  let metadata = {};
  const kubernetes = createServer(certificate, ({ url }, reply) => {
    const isKnown = url === "/api/v1/namespaces/shop/persistentvolumeclaims/db";
    reply.writeHead(isKnown ? 200 : 404).end(JSON.stringify({ metadata }));
  });
  t.after(() => kubernetes.close());
  const [host, port] = (await listening(kubernetes)).split(":");
  t.mock.property(process, "env", { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port });
  // These are the files of the pod's service account.
  t.mock.method(fs, "readFileSync", (path: string) =>
    path.endsWith("ca.crt") ? certificate.cert : "endisk",
  );
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
  const labels = { [claimKeys.namespace]: "shop", [claimKeys.claim]: "db" };
  const create = (reply: object) =>
    requireNewClaim({ project: "kubernetes", api: (async () => reply) as Api }, labels);
  const lost = { ok: true, value: { takenAt: "2026-12-24T00:00:00Z" } };
  const unknown = { ok: false, fault: { code: "conflict", message: "it is not readable" } };

  await assert.rejects(
    create(lost),
    /claim restore shop db .* pvc db endisk.io\/start-empty=true`$/,
  );
  await assert.rejects(create(unknown), /not readable.*start-empty=true`$/);
  await create({ ok: false, fault: { code: "not_found", message: "there is no such route" } });
  metadata = { annotations: { "endisk.io/start-empty": "true" } };
  await create(lost);
  await create(unknown);
});
