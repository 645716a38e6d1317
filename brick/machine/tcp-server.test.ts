import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect } from "node:net";
import { test } from "node:test";
import { createTcpServer } from "./tcp-server-io.ts";

test("connections that wait together are accepted in one turn of the event loop", async () => {
  const addresses: (string | undefined)[] = [];
  const server = createTcpServer((socket) => {
    addresses.push(socket.remoteAddress);
    socket.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  for (let at = 0; at < 8; at += 1) connect(port, "127.0.0.1").on("error", () => {});
  await once(server, "connection");
  server.close();
  assert.deepEqual(addresses, new Array(8).fill("127.0.0.1"));
});
