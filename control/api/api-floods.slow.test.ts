import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { formatVersions } from "../../brick/format-versions.ts";
import { MiB } from "../../brick/sizes.ts";
import { faultReply } from "./api.ts";
import { apiConnectionsMax, unsentBytesMax } from "./api-front-io.ts";
import { joinsMax, startApiServer } from "./api-server-io.ts";

/** Floods the API port from 127.0.0.2, and checks what is left for other callers. */

const flooder = "127.0.0.2";
const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost:a\r\n\r\n`;

async function openPort(t: TestContext, changed: Partial<Parameters<typeof startApiServer>[0]>) {
  const server = await startApiServer({
    host: "127.0.0.1",
    port: 0,
    joining: {} as never,
    secret: () => Buffer.alloc(32),
    metrics: async () => "",
    health: () => ({ ready: true, facts: {} }),
    requestMsMax: 600_000,
    log: () => {},
    ...changed,
  });
  const sockets: Socket[] = [];
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    return server.close();
  });
  return async (localAddress: string, text: string) => {
    const socket = connect({ host: "127.0.0.1", port: server.port, localAddress });
    sockets.push(socket.on("error", () => {}));
    await once(socket, "connect");
    socket.write(text);
    return socket;
  };
}

/** The next bytes that arrive, or "closed". */
function next(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    if (socket.destroyed) resolve("closed");
    socket.once("data", (bytes) => resolve(String(bytes)));
    socket.once("close", () => resolve("closed"));
  });
}

async function until(holds: () => boolean): Promise<void> {
  for (let tries = 0; !holds(); tries += 1) {
    assert.ok(tries < 2000, `never: ${holds}`);
    await sleep(10);
  }
}

test("a connection that pipelines requests is closed before they cost anything", async (t) => {
  const metrics = t.mock.fn(async () => "");
  const dial = await openPort(t, { metrics });
  assert.equal(await next(await dial(flooder, get("/metrics").repeat(1985))), "closed");
  assert.ok(metrics.mock.callCount() <= 1);
  const patient = await dial(flooder, "");
  for (let at = 0; at < 3; at += 1) {
    patient.write(get("/metrics"));
    assert.match(await next(patient), /^HTTP\/1.1 200/);
  }
});

test("a large request is read in small pieces, with turns of the event loop between", async (t) => {
  let receivedBytes = 0;
  const dial = await openPort(t, {
    http: (request) =>
      request.on("data", ({ length }) => {
        receivedBytes += length;
      }),
  });
  await dial(
    flooder,
    `POST / HTTP/1.1\r\nHost:a\r\ncontent-length:${MiB}\r\n\r\n${"x".repeat(MiB)}`,
  );
  while (receivedBytes < MiB) {
    const before = receivedBytes;
    await new Promise(setImmediate);
    assert.ok(receivedBytes - before <= 8192, `${receivedBytes - before} bytes in one turn`);
  }
});

test("silent connections evict only those of their own address", async (t) => {
  const dial = await openPort(t, {});
  const older = await dial("127.0.0.1", "");
  const first = await dial(flooder, "");
  for (let at = 0; at < apiConnectionsMax + 10; at += 1) await dial(flooder, "");
  assert.match(await next(await dial("127.0.0.3", get("/health"))), /^HTTP\/1.1 200/);
  older.write(get("/health"));
  assert.match(await next(older), /^HTTP\/1.1 200/);
  first.write(get("/health"));
  assert.equal(await next(first), "closed");
});

test("strangers with many addresses do not evict a caller that has proven itself", async (t) => {
  const dial = await openPort(t, {
    http: (_request, reply, client) => {
      client.noteAccount("ada");
      reply.end();
    },
  });
  const known = [await dial("127.0.0.1", get("/")), await dial("127.0.0.1", get("/"))];
  await Promise.all(known.map(next));
  for (let at = 0; at < apiConnectionsMax + 10; at += 1) {
    await dial(`127.1.${at >> 7}.${1 + (at % 128)}`, "");
  }
  await next(await dial("127.0.0.3", get("/health")));
  known[0]!.write(get("/health"));
  assert.match(await next(known[0]!), /^HTTP\/1.1 200/);
});

test("callers that do not read their answers hold a bounded amount of memory", async (t) => {
  const answer = Buffer.alloc(unsentBytesMax / 2);
  const counts = { begun: 0, open: 0 };
  const dial = await openPort(t, {
    http: (_request, reply) => {
      counts.begun += 1;
      counts.open += 1;
      reply.end(answer).on("close", () => {
        counts.open -= 1;
      });
    },
  });
  for (let at = 0; at < 10; at += 1) await dial(flooder, get("/"));
  await until(() => counts.begun === 10 && counts.open <= 3);
});

test("requests to join that are unfinished or unproven keep no other brick out", async (t) => {
  let lookups = 0;
  const { promise: leaderAnswers, resolve } = Promise.withResolvers<void>();
  const tokenHash = async () => {
    lookups += 1;
    await leaderAnswers;
    return faultReply("unavailable", "looked up");
  };
  const dial = await openPort(t, { joining: { tokenHash, noteRefusal: () => {} } as never });
  const zeros = "0".repeat(64);
  const body = JSON.stringify({
    version: formatVersions["join request"],
    tokenId: zeros.slice(48),
    nonce: zeros,
    details: "",
    proof: zeros,
  });
  const join = `POST /join HTTP/1.1\r\nHost:a\r\ncontent-length:${body.length}\r\n\r\n${body}`;
  for (let at = 0; at < joinsMax; at += 1) await dial(flooder, join.slice(0, -1));
  const genuine = await dial("127.0.0.1", join);
  await until(() => lookups === 1);
  const first = await dial(flooder, join);
  await until(() => lookups === 2);
  for (let at = 0; at < joinsMax; at += 1) await dial(flooder, join);
  await until(() => lookups === joinsMax + 2);
  resolve();
  assert.match(await next(first), /ask to join at once/);
  assert.match(await next(genuine), /looked up/);
});
