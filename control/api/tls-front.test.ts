import assert from "node:assert/strict";
import { generateKeyPairSync, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { createServer, request as httpsRequest } from "node:https";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { connect, TLSSocket } from "node:tls";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { hangMsMax } from "../../test/harness/wait-io.ts";
import { listenApiFront } from "./api-front-io.ts";
import { chainFor } from "./certificate.ts";
import { sendWithSecret } from "./client/http-client-io.ts";
import { tokenClient } from "./client/token-client-io.ts";
import { exporterBytes, exporterLabel, memberProof, proofHeader } from "./member-key.ts";
import { selfSignedCertificate } from "./self-signed.ts";
import { type Certificate, isMember } from "./tls-front-io.ts";

const secret = Buffer.alloc(32, 7);
const other = Buffer.alloc(32, 8);

function makeCertificate(more: { place?: "root"; names?: string[] } = {}): Certificate {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const times = { fromMs: Date.now() - 60_000, untilMs: Date.now() + 3_600_000 };
  const serial = Buffer.from([1]);
  const cert = selfSignedCertificate({ keys, names: ["127.0.0.1"], serial, ...times, ...more });
  return { cert, key: keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString() };
}

/** Runs a server that answers "member" if the request proves the cluster secret. */
async function withFront(
  certificate: () => Certificate | null,
  run: (port: number) => Promise<void>,
): Promise<void> {
  const front = await listenApiFront({
    host: "127.0.0.1",
    port: 0,
    metrics: async () => "",
    health: () => ({ ready: true, facts: {} }),
    tls: { clusterSecret: () => secret, certificate },
    http: ({ socket, headers }, reply) => {
      const proof = String(headers[proofHeader] ?? "");
      reply.end(isMember(socket, secret, proof) ? "member" : "stranger");
    },
    log: () => {},
  });
  try {
    await run(front.port);
  } finally {
    await front.close();
  }
}

async function call(port: number, clusterSecret: Buffer): Promise<string> {
  const wanted = { method: "GET", path: "/", body: "", by: "", timeoutMs: hangMsMax } as const;
  const address = `127.0.0.1:${port}`;
  const reply = await sendWithSecret({ ...wanted, address, clusterSecret });
  return String(reply.body);
}

/** Sends a request as a browser does, without the pre-shared key, but with a proof header. */
async function browse(port: number, proofOf: (socket: TLSSocket) => string): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const options = { host: "127.0.0.1", port, rejectUnauthorized: false, agent: false };
  const request = httpsRequest(options, async (reply) => {
    reply.on("data", (bytes) => resolve(String(bytes)));
  });
  request.on("error", reject);
  request.on("socket", (socket) =>
    socket.once("secureConnect", () => {
      request.setHeader(proofHeader, proofOf(socket as TLSSocket));
      request.end();
    }),
  );
  return promise;
}

const exportedBy = (socket: TLSSocket) =>
  socket.exportKeyingMaterial(exporterBytes, exporterLabel, Buffer.alloc(0));

test("only a client with the cluster secret is authenticated on the shared TLS port", async () => {
  await withFront(makeCertificate.bind(null), async (port) => {
    assert.equal(await call(port, secret), "member");
    assert.equal(await browse(port, () => ""), "stranger");
    assert.equal(
      await browse(port, (socket) => memberProof(other, exportedBy(socket))),
      "stranger",
    );
  });
});

test("a proof that is replayed on another connection is refused", async () => {
  const certificate = makeCertificate();
  await withFront(
    () => certificate,
    async (port) => {
      let heard = "";
      const keep = (socket: TLSSocket) => {
        heard = memberProof(secret, exportedBy(socket));
        return heard;
      };
      assert.equal(await browse(port, keep), "member");
      assert.equal(await browse(port, () => heard), "stranger");
    },
  );
});

test("a connection that has closed proves nothing, and that is no error", () => {
  const socket = new TLSSocket(new PassThrough()).destroy();
  assert.equal(isMember(socket, secret, "00"), false);
});

test("a client with another cluster's secret fails the TLS handshake", async () => {
  await withFront(
    () => null,
    async (port) => {
      await assert.rejects(call(port, other), /decrypt error/);
      await assert.rejects(browse(port, () => ""));
      assert.equal(await call(port, secret), "member");
    },
  );
});

test("a client sends no request to a server with a certificate but not the secret", async () => {
  let isAsked = false;
  const server = createServer(makeCertificate(), (_request, reply) => {
    isAsked = true;
    reply.end("member");
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as { port: number };
  try {
    await assert.rejects(call(port, secret));
    assert.equal(isAsked, false);
  } finally {
    server.close();
  }
});

test("a new certificate is served without a restart", async () => {
  let certificate: Certificate | null = null;
  await withFront(
    () => certificate,
    async (port) => {
      await assert.rejects(browse(port, () => ""));
      certificate = makeCertificate();
      assert.equal(await browse(port, () => ""), "stranger");
    },
  );
});

test("a program that has the root trusts each later leaf, and no other cluster's", async () => {
  const { cert: ca, key } = makeCertificate({ place: "root", names: [] });
  const state = { bricks: { 1: { apiAddress: "new.example:1" } } } as unknown as ClusterState;
  const cert = chainFor(state, new X509Certificate(ca), key, Buffer.of(2));
  let askedCount = 0;
  const server = createServer({ cert, key }, (_request, reply) => {
    askedCount += 1;
    reply.end("{}");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as { port: number };
  const socket = connect({ host: "127.0.0.1", port, ca, servername: "new.example" });
  try {
    await once(socket, "secureConnect");
    // The leaf lacks this address, so the client must recognise the key.
    const addresses = [`127.0.0.1:${port}`];
    for (const certificates of [ca, makeCertificate({ place: "root" }).cert]) {
      await tokenClient({ addresses, token: "t", certificates })("GET /v1/certificate");
      assert.equal(askedCount, 1);
    }
  } finally {
    socket.destroy();
    server.close().closeAllConnections();
  }
});
