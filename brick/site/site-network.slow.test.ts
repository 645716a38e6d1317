import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { LinkProxy } from "../../test/harness/link-proxy-io.ts";
import { waitFor } from "../../test/harness/wait-io.ts";
import { siteMessageBytesMax, siteSilenceMsMax } from "../platform/site-network.ts";
import { parseAddress } from "../rpc/address.ts";
import { Connection } from "../rpc/connection-io.ts";
import { Handshake, type HandshakeIdentity } from "../rpc/handshake.ts";
import { strangersMax } from "../rpc/network-io.ts";
import { connectionsPerSiteMax, RealSiteNetwork } from "./site-network-io.ts";
import { heardAt, listening, pairing, testSiteNetwork } from "./testing/site-network-suite.ts";

const until = (holds: () => boolean) => waitFor(String(holds), holds);

/** `far.address` is that of a proxy, unless `listen` is given. `direct` is the port itself. */
async function begin(context: TestContext, listen?: string) {
  const [near, far] = [new RealSiteNetwork(null), new RealSiteNetwork(null)];
  const link = new LinkProxy({ delayMs: 0 });
  context.after(() => Promise.all([near.close(), far.close(), link.close()]));
  const direct = (await far.openPort(listen ?? "127.0.0.1:0")).address!;
  if (listen === undefined) {
    far.address = direct.replace("127.0.0.1", "127.0.0.2");
    await link.forward(far.address, direct);
  }
  const cut = () => void Object.assign(link, { isCut: true });
  return { near, far, link, direct, nowhere: "127.0.0.1:1", until, run: sleep, cut };
}

async function beginListening(context: TestContext, listen?: string) {
  const scene = await begin(context, listen);
  return { ...scene, ...listening(scene) };
}

testSiteNetwork("real", begin);

const identity: HandshakeIdentity = {
  self: 2,
  clusterId: `site ${pairing.id}`,
  secret: pairing.secret,
  encrypt: true,
};

/** A plain connection that reads and drops what it gets. */
function rawTo(address: string, localAddress = "127.0.0.1"): net.Socket {
  return net
    .connect({ ...parseAddress(address), localAddress })
    .on("error", () => {})
    .resume();
}

test("sites connect over a link with a round trip of 600 ms and more", async (context) => {
  const { link, connect } = await beginListening(context);
  // The proxy does not delay the handshake of TCP, so the others are longer by as much.
  link.delayMs = 420;
  const { dialer, accepter } = await connect();
  const heard = heardAt(accepter);
  dialer.send(1, []);
  await until(() => heard.types.length > 0);
});

test("a pause of this process does not close its connections", async (context) => {
  const { dialer, accepter } = await (await beginListening(context)).connect();
  const ends = [heardAt(dialer), heardAt(accepter)];
  await sleep(600);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, siteSilenceMsMax + 500);
  await sleep(1100);
  assert.deepEqual(
    ends.flatMap(({ closed }) => closed),
    [],
  );
});

test("the port uses TLS even if the caller does not ask for it", async (context) => {
  const { direct, accepted } = await beginListening(context);
  const handshake = new Handshake({ ...identity, encrypt: false }, randomBytes(32), 1);
  const socket = rawTo(direct);
  socket.write(handshake.hello());
  const [challenge] = await once(socket, "data");
  assert.equal(handshake.receive(challenge).type, "encrypt");
  socket.write(randomBytes(96));
  await until(() => socket.destroyed);
  assert.equal(accepted.length, 0);
});

test("the port accepts several waiting callers in each turn of the event loop", async (context) => {
  const { direct } = await beginListening(context);
  // The first caller is evicted when the last one is accepted.
  const [first] = Array.from({ length: strangersMax + 1 }, () => rawTo(direct));
  let turns = 0;
  for (; !first!.destroyed; turns += 1) await nextTurn();
  assert.ok(turns < strangersMax, `${turns} turns`);
});

test("garbage, a recorded hello and silence get no connection, and are closed", async (context) => {
  const { direct, accepted, connect } = await beginListening(context);
  const hello = new Handshake(identity, randomBytes(32), 1).hello();
  const firsts = [
    randomBytes(96),
    randomBytes(2 ** 20),
    hello,
    Buffer.concat([hello, hello]),
    hello.subarray(1),
    Buffer.from("GET / HTTP/1.1\r\n\r\n"),
    Buffer.alloc(0),
  ];
  const sockets = firsts.map((first) => {
    const socket = rawTo(direct);
    socket.write(first);
    return socket;
  });
  const reset = rawTo(direct).on("connect", () => reset.resetAndDestroy());
  await until(() => sockets.every(({ destroyed }) => destroyed));
  assert.equal(accepted.length, 0);
  await connect();
});

test("a flood of callers evicts only itself, not a site that is in its handshake", async (context) => {
  const { direct, link, connect } = await beginListening(context);
  link.delayMs = 200;
  const connecting = connect();
  await until(() => link.carried.tcpBytes > 0);
  const flood = Array.from({ length: 4 * strangersMax }, (_, at) =>
    rawTo(direct, `127.0.9.${1 + (at % 200)}`),
  );
  await connecting;
  const openCount = () => flood.filter(({ destroyed }) => !destroyed).length;
  await until(() => openCount() <= strangersMax);
  // The deadline of the handshake would have closed them all.
  assert.ok(openCount() > 0);
});

test("a site has a bounded number of connections", async (context) => {
  const { connect, dial, accepted } = await beginListening(context, "127.0.0.1:0");
  for (let count = 0; count < connectionsPerSiteMax; count += 1) await connect();
  const heard = heardAt(await dial());
  await until(() => heard.closed.length > 0 || accepted.length > connectionsPerSiteMax);
  assert.equal(accepted.length, connectionsPerSiteMax);
});

test("the connections of a site that reads nothing share one limit of memory", async (context) => {
  const { connect } = await beginListening(context);
  const ends = [(await connect()).accepter, (await connect()).accepter];
  const heard = ends.map((end) => heardAt(end));
  const body = Buffer.alloc(siteMessageBytesMax);
  // The caller is in this process, so it reads nothing meanwhile.
  for (const end of ends) for (let count = 0; count < 50; count += 1) end.send(1, [body]);
  await sleep(0);
  assert.deepEqual(heard[1]!.closed, ["the other site reads too slowly"]);
});

test("a paired site that breaks the limits of messages loses its connection", async (context) => {
  const { direct, accepted } = await beginListening(context);
  const wrongs = [
    { type: 256, body: [] },
    { type: 1, body: [Buffer.alloc(siteMessageBytesMax + 1)] },
  ];
  for (const [at, wrong] of wrongs.entries()) {
    const events = {
      authenticated: (raw: Connection) =>
        raw.send([{ ...wrong, request: 0, reply: false, boot: 0 }]),
      message: () => {},
      closed: () => {},
    };
    new Connection(identity, events, { peer: 1, ...parseAddress(direct) });
    await until(() => accepted.length > at);
    const heard = heardAt(accepted[at]!.connection);
    await until(() => heard.closed.length > 0);
    assert.deepEqual(
      [heard.types, heard.closed],
      [[], ["the other site has sent a message that no site sends"]],
    );
  }
});

for (const [listen, host] of [
  ["127.0.0.1:0", "localhost"],
  ["[::1]:0", "[::1]"],
] as const) {
  test(`connections and packets reach a port at ${host}`, async (context) => {
    const scene = await beginListening(context, listen).catch((error) => {
      if (!["EADDRNOTAVAIL", "EAFNOSUPPORT"].includes(error.code)) throw error;
    });
    if (scene === undefined) return context.skip("this machine has no IPv6");
    const address = `${host}:${parseAddress(scene.direct).port}`;
    await scene.dial(pairing, address);
    let count = 0;
    scene.far.onPacket(() => (count += 1));
    scene.near.sendPacket(address, Buffer.from("hello"));
    await until(() => count === 1);
  });
}
