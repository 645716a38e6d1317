import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, type Socket } from "node:net";
import { test } from "node:test";
import { createTcpServer } from "./tcp-server-io.ts";

/** The callers that one turn accepts, of eight that wait, if each costs `costMs` of CPU time. */
async function acceptedInOneTurn(costMs: number): Promise<(string | undefined)[]> {
  const addresses: (string | undefined)[] = [];
  const accept = (socket: Socket) => {
    addresses.push(socket.remoteAddress);
    socket.destroy();
  };
  const server = createTcpServer(accept, () => addresses.length * costMs);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  for (let at = 0; at < 8; at += 1) connect(port, "127.0.0.1").on("error", () => {});
  await once(server, "connection");
  server.close();
  return addresses;
}

test("connections that wait together are accepted in one turn of the event loop", async () => {
  assert.deepEqual(await acceptedInOneTurn(0.1), new Array(8).fill("127.0.0.1"));
});

test("costly accepts do not fill a turn of the event loop", async () => {
  assert.equal((await acceptedInOneTurn(1)).length, 2);
});
