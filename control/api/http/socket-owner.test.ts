import assert from "node:assert/strict";
import { connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { ownerIn } from "./socket-owner.ts";
import { isFromOwner } from "./socket-owner-io.ts";

const table4 = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:0CD0 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0
   1: 0200007F:9C40 0100007F:0CD0 01 00000000:00000000 00:00000000 00000000  1001        0 2 1 0 20 4
   2: 0100007F:9C40 0100007F:0CD0 01 00000000:00000000 00:00000000 00000000  1000        0 3 1 0 20 4
   3: 0100007F:0CD0 0100007F:9C40 01 00000000:00000000 00:00000000 00000000     0        0 4 1 0 20 4
`;

test("a local client's uid is read from the socket that matches its address and port", () => {
  const ends = { remoteAddress: "127.0.0.1", remotePort: 40_000, localAddress: "127.0.0.1" };
  assert.equal(ownerIn(table4, { ...ends, localPort: 3280 }), 1000);
  assert.equal(ownerIn(table4, { ...ends, localPort: 3281 }), null);
});

test("/proc/net/tcp shows this process's user for its own IPv4 and IPv6 connections", async () => {
  for (const [listen, host] of [
    ["127.0.0.1", "127.0.0.1"],
    ["::", "127.0.0.1"],
    ["::1", "::1"],
  ] as const) {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, listen, resolve));
    const { port } = server.address() as { port: number };
    const accepted = new Promise<Socket>((resolve) => server.once("connection", resolve));
    const client = connect(port, host);
    const socket = await accepted;
    const isOurs = isFromOwner(socket);
    client.destroy();
    socket.destroy();
    server.close();
    assert.equal(isOurs, true, listen);
  }
});
