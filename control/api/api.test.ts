import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { hangMsMax } from "../../test/harness/wait-io.ts";
import { limits } from "../state/limits/limits.ts";
import { refresh, replyOf } from "./admin/refusal.ts";
import type { JoinDetails } from "./api.ts";
import { startApiServer } from "./api-server-io.ts";
import { joiningAt } from "./bricks/joining.ts";
import { replyBytesMax } from "./call-limits.ts";
import { dryRunAt } from "./client/api-call.ts";
import { apiClient } from "./client/api-client-io.ts";
import { sendWithSecret } from "./client/http-client-io.ts";
import { checkJoin, joinCluster } from "./client/join-client-io.ts";
import { httpApi } from "./http/http-api-io.ts";
import { openGrant, parseJoinToken, sealGrant } from "./join-token.ts";
import { proofHeader } from "./member-key.ts";
import { StubNode } from "./testing/stub-node.ts";

const secret = Buffer.alloc(32, 7);
const disk1 = { name: "disk1", sizeBytes: 2 ** 20 };
const host = "iqn.2026-11.example:host";

const details: JoinDetails = {
  uuid: "12".repeat(16),
  peerAddress: "n1:3303",
  portalAddress: "vm:3263",
  apiAddress: "127.0.0.1:3283",
  domain: "rack-2",
  spare: true,
  capacityBytes: 2 ** 40,
};

async function withServer(run: (address: string, stub: StubNode) => Promise<void>): Promise<void> {
  const stub = new StubNode();
  const server = await startApiServer(serverOptions(stub));
  try {
    await run(`127.0.0.1:${server.port}`, stub);
  } finally {
    await server.close();
  }
}

function serverOptions({ node }: StubNode): Parameters<typeof startApiServer>[0] {
  return {
    host: "127.0.0.1",
    port: 0,
    joining: joiningAt(node),
    http: httpApi({
      node,
      random: randomBytes,
      isOurName: () => false,
      metrics: async () => "names",
    }),
    secret: () => node.secrets.current,
    metrics: async () => "endisk_up 1\n",
    health: () => ({ ready: true, facts: { brick: 1 } }),
    log: () => {},
  };
}

function clientOf(address: string, key = secret) {
  return apiClient({ addresses: [address], secret: key, by: "\u00c5sa on db1" });
}

test("an API call carries its values, including large sizes, and the caller's name", async () => {
  await withServer(async (address, stub) => {
    const wanted = { name: "disk1", sizeBytes: 2 ** 50, copies: 3 };
    const reply = await clientOf(address)("POST /v1/volumes", wanted);
    assert.partialDeepStrictEqual(reply, { ok: true, value: wanted });
    assert.equal(stub.submitted[0]?.by, "\u00c5sa on db1");
  });
});

test("a brick that is down is not shown as serving a volume", async () => {
  await withServer(async (address, { cluster }) => {
    const api = clientOf(address);
    const servedBy = async () => {
      const reply = await api("GET /v1/volumes/{name}", { name: disk1.name });
      assert.ok(reply.ok);
      return reply.value.servedBy;
    };
    const made = await api("POST /v1/volumes", disk1);
    assert.ok(made.ok);
    const by = { brick: 2, boot: 1 };
    cluster.ok({ type: "attach", uuid: made.value.uuid, ...by, expectEpoch: 0, by });
    assert.equal(await servedBy(), 2);
    cluster.down(2);
    assert.equal(await servedBy(), undefined);
  });
});

test("the client returns a fault as a value", async () => {
  await withServer(async (address) => {
    assert.deepEqual(await clientOf(address)("GET /v1/bricks/{number}", { number: 9 }), {
      ok: false,
      fault: { code: "not_found", message: "there is no brick 9" },
    });
  });
});

test("the client fetches all pages of a list, unless it is given a limit", async () => {
  await withServer(async (address, { cluster }) => {
    const names = Array.from({ length: 250 }, (_, at) => `${host}${1000 + at}`);
    for (const name of names)
      cluster.ok({ type: "setInitiator", name, chap: null, replace: false });
    const all = await clientOf(address)("GET /v1/hosts");
    assert.deepEqual(all.ok && all.value.items.map(({ name }) => name), names);
    const page = await clientOf(address)("GET /v1/hosts", { limit: 2 });
    assert.deepEqual(page.ok && [page.value.items.length, page.value.next], [2, names[1]]);
  });
});

test("the server refuses wrong values before it submits anything", async () => {
  await withServer(async (address, stub) => {
    const api = clientOf(address);
    for (const call of [
      api("POST /v1/volumes", { ...disk1, name: "Disk" }),
      api("POST /v1/volumes", { ...disk1, sizeBytes: 2 ** 20 + 1 }),
      api("POST /v1/volumes", { ...disk1, sizeBytes: 0 }),
      api("POST /v1/volumes", { ...disk1, copies: 9 }),
      api("POST /v1/hosts", { name: "host" }),
      api("POST /v1/hosts", { name: host, chap: { secret: "too short" } }),
      api("POST /v1/volumes/{name}/allow", { name: "disk", to: host, lun: 256 }),
      api("POST /v1/volumes/{name}/allow", { name: "disk", to: "everyone", lun: 1 }),
      api("POST /v1/volumes/{name}/allow", { name: "../x?y", to: host }),
      api("POST /v1/volumes/{name}/deny", { name: "disk", to: "host" }),
    ]) {
      const reply = await call;
      assert.equal(!reply.ok && reply.fault.code, "invalid");
    }
    assert.deepEqual(stub.submitted, []);
  });
});

test("CHAP secrets are sealed before they are submitted, and the call can be repeated", async () => {
  await withServer(async (address, stub) => {
    const mutual = { user: "target", secret: "secret of the target" };
    const add = (secret: string) =>
      clientOf(address)("POST /v1/hosts", { name: host, chap: { secret, mutual } });
    const first = await add("secret of the host");
    assert.partialDeepStrictEqual(first, {
      value: { host: { chapUser: host, mutualUser: "target" } },
    });
    assert.doesNotMatch(JSON.stringify([stub.submitted, first]), /secret of the/);
    assert.deepEqual(await add("secret of the host"), first);
    assert.partialDeepStrictEqual(await add("another long secret"), { fault: { code: "exists" } });
  });
});

test("a caller with the wrong cluster secret is refused and changes nothing", async () => {
  await withServer(async (address, stub) => {
    const reply = await clientOf(address, Buffer.alloc(32, 8))("POST /v1/volumes", disk1);
    assert.equal(!reply.ok && reply.fault.code, "refused");
    assert.deepEqual(stub.submitted, []);
  });
});

test("a request with a forged proof of the cluster secret is refused", async () => {
  await withServer(async (address, stub) => {
    const headers = {
      "content-type": "application/json",
      "endisk-proof": "00".repeat(32),
    };
    const request = { method: "POST", headers, body: JSON.stringify(disk1) };
    assert.equal((await fetch(`http://${address}/v1/volumes`, request)).status, 401);
    assert.deepEqual(stub.submitted, []);
  });
});

test("a caller on the brick's own machine needs a credential, even if there is no user", async () => {
  await withServer(async (address, stub) => {
    assert.deepEqual(stub.cluster.state.accounts.users, {});
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", headers, body: JSON.stringify(disk1) };
    assert.equal((await fetch(`http://${address}/v1/volumes`, request)).status, 401);
    assert.deepEqual(stub.submitted, []);
  });
});

test("only a caller with a token or the secret gets the metrics that name volumes", async () => {
  await withServer(async (address) => {
    const made = await clientOf(address)("POST /v1/api-tokens", { name: "prometheus" });
    assert.ok(made.ok);
    const scrape = (token: string) =>
      fetch(`http://${address}/metrics`, { headers: { authorization: `Bearer ${token}` } });
    assert.equal(await (await scrape(made.value.token)).text(), "names");
    assert.equal((await scrape("guessed")).status, 401);
    const forged = { headers: { [proofHeader]: "guessed" } };
    assert.equal((await fetch(`http://${address}/metrics`, forged)).status, 401);
    const link = { address, clusterSecret: secret, by: "", body: "", timeoutMs: 10_000 };
    assert.equal(
      (await sendWithSecret({ ...link, method: "GET", path: "/metrics" })).body,
      "names",
    );
  });
});

test("the client fails over from an address where nothing listens", async () => {
  await withServer(async (address) => {
    const api = apiClient({ addresses: ["127.0.0.1:1", address], secret });
    assert.equal((await api("GET /v1/volumes")).ok, true);
  });
});

test("a change goes to the next brick only if the first has certainly done nothing", async (t) => {
  await withServer((first, failing) =>
    withServer(async (second, other) => {
      const options = { addresses: [first, second], secret };
      const said = async (beforeSubmit: () => Promise<void>) => {
        const api = apiClient(options);
        Object.assign(failing, { beforeSubmit, hasQuorum: true });
        const reply = await api("POST /v1/volumes", disk1);
        assert.deepEqual(other.submitted, []);
        return reply.ok ? "" : reply.fault.message;
      };
      const uncertain = /\. The command may have been carried out.*`endisk events`/;
      const loseQuorum = async () => {
        failing.hasQuorum = false;
      };
      assert.match(await said(loseQuorum), uncertain);
      const deadline = new AbortController();
      t.mock.method(AbortSignal, "timeout", () => deadline.signal, { times: 1 });
      assert.match(await said(() => new Promise(() => deadline.abort())), uncertain);
      assert.match(await said(async () => {}), /it exists/);
      await loseQuorum();
      assert.ok((await apiClient(options)("POST /v1/volumes", disk1)).ok);
      assert.equal(other.submitted.length, 1);
    }),
  );
});

test("a dry run that gets no answer goes to the next brick, and is never in doubt", async (t) => {
  await withServer((first, failing) =>
    withServer(async (second, other) => {
      other.hasQuorum = false;
      const deadline = new AbortController();
      t.mock.method(AbortSignal, "timeout", () => deadline.signal, { times: 1 });
      failing.node.control.refresh = () => new Promise(() => deadline.abort());
      const api = apiClient({ addresses: [first, second], secret });
      const reply = await dryRunAt(api, "POST /v1/volumes/{name}/delete", { name: "absent" });
      assert.match(reply.ok ? "" : reply.fault.message, /^no quorum(?!.*carried out)/is);
    }),
  );
});

test("a change whose first read finds no quorum has done nothing, and goes to the next brick", async () => {
  await withServer((first, failing) =>
    withServer(async (second, other) => {
      assert.ok((await clientOf(second)("POST /v1/volumes", disk1)).ok);
      failing.hasQuorum = false;
      failing.node.control.leaseValid = () => true;
      const api = apiClient({ addresses: [first, second], secret });
      const reply = await api("POST /v1/volumes/{name}/set", { name: "disk1", compress: true });
      assert.ok(reply.ok, JSON.stringify(reply));
      assert.deepEqual([failing.submitted.length, other.submitted.length], [0, 2]);
    }),
  );
});

test("a no-quorum error is passed on without the client's own connection errors added", async () => {
  await withServer(async (address, stub) => {
    stub.hasQuorum = false;
    const api = apiClient({ addresses: ["127.0.0.1:1", address, address], secret });
    const noQuorum = await replyOf(() => refresh(stub.node));
    assert.deepEqual(await api("POST /v1/volumes/{name}/delete", { name: "disk0" }), noQuorum);
  });
});

test("another service, a broken connection and a timeout each get their own message", async () => {
  const said = async (serve: (socket: Socket) => void, deadlineMs = hangMsMax) => {
    const server = createServer(serve);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as { port: number };
    const api = apiClient({ addresses: [`127.0.0.1:${port}`], secret, deadlineMs });
    const reply = await api("GET /v1/volumes");
    server.close();
    assert.equal(!reply.ok && reply.fault.code, "unavailable");
    return reply.ok ? "" : reply.fault.message.replace(/^[\d.:]+ /, "");
  };
  const other = "HTTP/1.1 400 Bad Request\r\n\r\n";
  assert.equal(
    await said((socket) => socket.end(other)),
    "what listens there is no api port of a brick",
  );
  assert.equal(await said((socket) => socket.destroy()), "the connection broke");
  assert.equal(
    await said((socket) => socket.resume().on("error", () => {}), 100),
    "no answer in time",
  );
});

test("a connection that does not finish its request is closed", async () => {
  const server = await startApiServer({ ...serverOptions(new StubNode()), requestMsMax: 50 });
  const said = [
    "",
    "\x16\x03\x01",
    "GET /health HTTP/1.1\r\nHo",
    "POST /join HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\n{",
  ];
  const closed = said.map((text) => {
    const socket = connect(server.port, "127.0.0.1", () => socket.write(text));
    socket.resume();
    return new Promise((resolve) => socket.on("close", resolve));
  });
  await Promise.all(closed);
  await server.close();
});

test("a join token admits one brick, and is refused afterwards", async () => {
  await withServer(async (address, { cluster }) => {
    const made = await clientOf(address)("POST /v1/join-tokens");
    assert.ok(made.ok);
    const token = parseJoinToken(made.value.token);
    assert.ok(token);
    const tooNew = { ...details, uuid: "56".repeat(16), levels: { oldest: 8, newest: 9 } };
    const unfit = await joinCluster(address, token, tooNew);
    assert.match(JSON.stringify(unfit), /cannot join: it knows feature levels from 8 on/);
    const grant = await joinCluster(address, token, details);
    assert.ok(grant.ok);
    assert.deepEqual(grant.value.secret, secret);
    assert.equal(grant.value.number, 4);
    assert.equal(grant.value.peers[0]?.apiAddress, cluster.state.bricks[1]!.apiAddress);
    assert.partialDeepStrictEqual(cluster.state.bricks[4], details);
    const again = await joinCluster(address, token, { ...details, uuid: "34".repeat(16) });
    assert.equal(!again.ok && again.fault.code, "refused");
  });
});

test("the cluster connects back only for a token, and that does not use the token up", async () => {
  await withServer(async (address) => {
    const made = await clientOf(address)("POST /v1/join-tokens");
    assert.ok(made.ok);
    const token = parseJoinToken(made.value.token)!;
    const connectTo = [address, "127.0.0.1:1"];
    const forged = await checkJoin(address, { ...token, secret: Buffer.alloc(32) }, connectTo);
    assert.equal(!forged.ok && forged.fault.code, "refused");
    const checked = await checkJoin(address, token, connectTo);
    assert.deepEqual(checked.ok && checked.value.blocked, ["127.0.0.1:1"]);
    assert.ok((await joinCluster(address, token, details)).ok);
  });
});

test("the audit log has each time that the secret is handed out, and each refused join", async () => {
  await withServer(async (address, { cluster, audited }) => {
    const made = await clientOf(address)("POST /v1/join-tokens");
    assert.ok(made.ok);
    const token = parseJoinToken(made.value.token)!;
    for (const _ of ["first", "retry"]) assert.ok((await joinCluster(address, token, details)).ok);
    cluster.ok({ type: "removeBrick", number: 4, drained: false, force: true });
    assert.equal((await joinCluster(address, token, details)).ok, false);
    const call = { from: "127.0.0.1", action: "POST /join" };
    const fields = { number: 4, peerAddress: details.peerAddress };
    const granted = {
      ...call,
      who: `join token ${token.id}`,
      role: "admin",
      fields,
      outcome: "ok",
    };
    assert.deepEqual(audited.slice(1), [granted, granted, { ...call, outcome: "refused" }]);
  });
});

test("a join token with a wrong secret is refused, and the real token stays usable", async () => {
  await withServer(async (address, { cluster }) => {
    const made = await clientOf(address)("POST /v1/join-tokens");
    assert.ok(made.ok);
    const token = parseJoinToken(made.value.token)!;
    const forged = await joinCluster(address, { id: token.id, secret: Buffer.alloc(32) }, details);
    assert.equal(!forged.ok && forged.fault.code, "refused");
    assert.ok(token.id in cluster.state.joinTokens);
    assert.equal((await joinCluster(address, token, details)).ok, true);
  });
});

test("a listener who has seen the cluster state cannot join with what it says of a token", async () => {
  await withServer(async (address, { cluster }) => {
    const made = await clientOf(address)("POST /v1/join-tokens");
    assert.ok(made.ok);
    const { id } = parseJoinToken(made.value.token)!;
    const { hash } = cluster.state.joinTokens[id]!;
    const forged = await joinCluster(address, { id, secret: Buffer.from(hash, "hex") }, details);
    assert.equal(!forged.ok && forged.fault.code, "refused");
    assert.equal(cluster.state.bricks[4], undefined);
  });
});

test("once a brick has dropped the old secret, neither that nor its join tokens work", async () => {
  await withServer(async (address, { node }) => {
    const made = await clientOf(address)("POST /v1/join-tokens");
    assert.ok(made.ok);
    const next = Buffer.alloc(32, 8);
    await node.secrets.setNext(next);
    await node.secrets.promote();
    const old = await clientOf(address)("GET /v1/secret");
    assert.match(old.ok ? "" : old.fault.message, /refuses the secret.* has been rotated/);
    const joined = await joinCluster(address, parseJoinToken(made.value.token)!, details);
    assert.equal(!joined.ok && joined.fault.code, "refused");
    assert.ok((await clientOf(address, next)("GET /v1/secret")).ok);
    const both = apiClient({ addresses: [address], secret, otherSecrets: [next] });
    assert.ok((await both("GET /v1/secret")).ok);
    await withServer(async (leftOut) => {
      const api = apiClient({ addresses: [leftOut, address], secret: next });
      assert.ok((await api("GET /v1/secret")).ok, "a brick with the old secret is passed over");
    });
  });
});

test("metrics and health are served as plain HTTP on the same port", async () => {
  await withServer(async (address) => {
    const metrics = await fetch(`http://${address}/metrics`);
    assert.equal(await metrics.text(), "endisk_up 1\n");
    const health = await fetch(`http://${address}/health`);
    assert.deepEqual(await health.json(), { status: "ok", brick: 1 });
    assert.equal((await fetch(`http://${address}/v1/nothing`)).status, 404);
    assert.equal((await fetch(`http://${address}/metrics`, { method: "POST" })).status, 405);
  });
});

test("a client that sends its first bytes one at a time is still understood", async () => {
  await withServer(async (address) => {
    const [host, port] = address.split(":");
    const socket = connect(Number(port), host);
    socket.setNoDelay(true);
    const text = await new Promise<string>((resolve) => {
      let received = "";
      socket.on("data", (bytes) => {
        received += bytes;
      });
      socket.on("close", () => resolve(received));
      const request = "GET /health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
      let at = 0;
      const next = () => {
        if (at === request.length) return;
        socket.write(request[at++]!, () => setImmediate(next));
      };
      socket.on("connect", next);
    });
    assert.match(text, /^HTTP\/1\.1 200 /);
  });
});

test("the reply size limit allows a list of the maximum of volumes with 64 hosts each", async () => {
  await withServer(async (address) => {
    const made = await clientOf(address)("POST /v1/volumes", disk1);
    const allowed = Array.from({ length: 64 }, (_, lun) => {
      return { host: `iqn.1998-01.com.vmware:esx-${lun}.example.com:1234567890:64`, lun };
    });
    const volume = JSON.stringify({ ...(made.ok && made.value), allowed });
    assert.ok(
      made.ok && volume.length * limits.volumes.max <= replyBytesMax,
      `${volume.length} bytes each`,
    );
  });
});

test("an encrypted join reply decrypts only if token, nonce and bytes are unchanged", () => {
  const key = Buffer.alloc(32, 0x11);
  const nonce = Buffer.alloc(32, 1);
  const sealed = sealGrant(key, nonce, Buffer.alloc(12, 2), Buffer.from("grant"));
  assert.equal(openGrant(key, nonce, sealed)?.toString(), "grant");
  assert.equal(openGrant(Buffer.alloc(32, 0x12), nonce, sealed), null);
  assert.equal(openGrant(key, Buffer.alloc(32, 3), sealed), null);
  for (let at = 0; at < sealed.length; at += 1) {
    const bent = Buffer.from(sealed);
    bent[at]! ^= 1;
    assert.equal(openGrant(key, nonce, bent), null);
  }
  assert.equal(openGrant(key, nonce, Buffer.alloc(5)), null);
});
