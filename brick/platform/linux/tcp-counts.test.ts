import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { KiB } from "../../sizes.ts";
import { tcpCounts } from "./tcp-counts-io.ts";

test("a peer that reads late loses no packets, although TCP sends some twice", async (t) => {
  const server = createServer({ noDelay: true }).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const sender = connect({ host: "127.0.0.1", port, noDelay: true });
  const [peer] = (await once(server, "connection")) as [Socket];
  t.after(() => {
    for (const socket of [sender, peer]) socket.destroy();
  });
  // After a dialogue, such as a handshake, Linux delays its acknowledgements.
  for (let round = 0; round < 2; round += 1) {
    sender.write("?");
    await once(peer, "data");
    peer.write("!");
    await once(sender, "data");
  }
  peer.pause();
  sender.write(Buffer.alloc(768 * KiB));
  await sleep(200);
  peer.resume();
  while (tcpCounts(sender)!.ackedBytes <= 768 * KiB) await sleep(10);
  assert.equal(tcpCounts(sender)!.lostPackets, 0);
});
