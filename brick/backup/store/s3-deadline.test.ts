import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { s3Place } from "./s3-address.ts";
import { S3Client } from "./s3-client-io.ts";

test("an answer that trickles is given up, though its connection is never idle for long", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const store = createServer((_request, reply) => {
    reply.write("a");
    const laterMs = performance.now() + 61_000;
    t.mock.method(performance, "now", () => laterMs);
    t.mock.timers.tick(5000);
    reply.end();
  });
  await once(store.listen(0, "127.0.0.1"), "listening");
  const endpoint = `http://127.0.0.1:${(store.address() as AddressInfo).port}`;
  t.mock.property(process, "env", {});
  t.after(() => store.close().closeAllConnections());
  const place = s3Place({ address: "s3://backup", endpoint, region: "" });
  const client = new S3Client(
    place,
    { accessKeyId: "a", secretAccessKey: "b" },
    { attemptsMax: 1 },
  );
  await assert.rejects(client.call({ method: "GET", key: "clock" }), /moves less than/);
});
