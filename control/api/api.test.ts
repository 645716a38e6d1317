import assert from "node:assert/strict";
import { connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import type { ChapRecord } from "../../brick/cluster/initiator-records.ts";
import { volumesMax } from "../state/volume-commands.ts";
import type {
  AdminReply,
  EventSummary,
  InitiatorSummary,
  JoinDetails,
  VolumeSummary,
} from "./api.ts";
import { startApiServer } from "./api-server-io.ts";
import type { AdminBackend } from "./backend.ts";
import { replyBytesMax } from "./call-limits.ts";
import { ApiClient } from "./client/api-client-io.ts";
import { joinCluster } from "./client/join-client-io.ts";
import { openGrant, parseJoinToken, sealGrant } from "./join-token.ts";

const secret = Buffer.alloc(32, 7);
const noLeader = {
  ok: false,
  fault: { code: "unavailable", message: "no leader", askAnother: true },
} as const;

function volumeNamed(name: string, sizeBytes: number, copies: number): VolumeSummary {
  return {
    name,
    uuid: "00".repeat(16),
    target: `iqn.2026-11.endisk:${name}`,
    wwn: `0x602454e${"0".repeat(25)}`,
    sizeBytes,
    copies,
    copiesMade: copies,
    pin: null,
    loopback: true,
    usedBytes: 5,
    usedKnown: true,
    freeBytes: 2 ** 53 - 2 ** 20,
    attachedBrick: 2,
    open: false,
    encrypted: false,
    access: [{ initiator: "iqn.2026-11.example:host", lun: 7 }],
  };
}

function eventAt(sequence: number): EventSummary {
  return {
    sequence,
    wallMs: 1_790_000_000_123,
    clusterMs: 2 ** 40 + 1,
    severity: "warning",
    kind: "brick_down",
    subject: "brick 2",
    text: "brick 2 is down",
    count: 17,
    internal: true,
    by: "ada on server1",
  };
}

/** A backend of one token table and an echo, enough to see what passes the api. */
class EchoBackend implements AdminBackend {
  readonly tokens = new Map<string, string>();
  joined: JoinDetails | null = null;
  calls = 0;
  by = "";

  get snapshots(): never {
    throw new Error("snapshot-calls.test.ts has a backend for these calls");
  }
  get backups(): never {
    throw new Error("backup-calls.test.ts has a backend for these calls");
  }

  isLed = true;
  async ready(): Promise<AdminReply<null>> {
    return this.isLed ? { ok: true, value: null } : noLeader;
  }
  async status(): Promise<AdminReply<never>> {
    this.calls += 1;
    return { ok: false, fault: { code: "unavailable", message: "no leader" } };
  }
  async events(since: number) {
    return { ok: true as const, value: { events: [eventAt(since + 1)] } };
  }
  async brickShow(number: number): Promise<AdminReply<never>> {
    this.calls += 1;
    return { ok: false, fault: { code: "not_found", message: `no brick ${number}` } };
  }
  brickDrain = this.brickShow;
  brickRemove = this.brickShow;
  brickUse = this.brickShow;
  forceQuorum = this.status;
  mode = "";
  async rebalance(mode: string) {
    this.mode = mode;
    return { ok: true as const, value: null };
  }
  async volumeCreate(name: string, sizeBytes: number, copies: number) {
    this.calls += 1;
    return { ok: true as const, value: volumeNamed(name, sizeBytes, copies) };
  }
  async volumeShow(name: string) {
    return { ok: true as const, value: volumeNamed(name, 2 ** 20, 2) };
  }
  async volumeResize(name: string, sizeBytes: number) {
    return { ok: true as const, value: volumeNamed(name, sizeBytes, 2) };
  }
  async volumeProtect(name: string, copies: number) {
    return { ok: true as const, value: volumeNamed(name, 2 ** 20, copies) };
  }
  volumePin = this.volumeShow;
  volumeRename = this.volumeShow;
  async volumeDelete() {
    return { ok: true as const, value: { deleted: null } };
  }
  volumeUndelete = this.volumeShow;
  volumeLoopback = this.volumeShow;
  volumeAllow = this.volumeShow;
  volumeDeny = this.volumeShow;
  volumeOpen = this.volumeShow;
  initiators: { name: string; chap: ChapRecord | null }[] = [];
  async initiatorList() {
    const initiators = this.initiators.map((initiator) => this.#summary(initiator));
    return { ok: true as const, value: { initiators } };
  }
  async initiatorShow(name: string): Promise<AdminReply<InitiatorSummary>> {
    return { ok: true, value: this.#summary({ name, chap: null }) };
  }
  async initiatorSet(name: string, chap: ChapRecord | null) {
    this.initiators.push({ name, chap });
    return { ok: true as const, value: this.#summary({ name, chap }) };
  }
  async initiatorRemove(): Promise<AdminReply<null>> {
    return { ok: true, value: null };
  }
  discovery: ChapRecord | null | undefined;
  async discoveryChap(chap: ChapRecord | null): Promise<AdminReply<null>> {
    this.discovery = chap;
    return { ok: true, value: null };
  }
  #summary({ name, chap }: { name: string; chap: ChapRecord | null }): InitiatorSummary {
    return {
      name,
      user: chap?.user ?? "",
      weakest: chap?.weakest ?? "",
      mutualUser: chap?.mutual?.user ?? "",
      volumes: [{ name: "disk", lun: -1 }],
    };
  }
  async tokenAdd(id: string, hash: string): Promise<AdminReply<null>> {
    this.tokens.set(id, hash);
    return { ok: true, value: null };
  }
  async tokenHash(id: string): Promise<AdminReply<string>> {
    const hash = this.tokens.get(id);
    if (hash === undefined) return { ok: false, fault: { code: "refused", message: "no token" } };
    return { ok: true, value: hash };
  }
  async join(tokenId: string, details: JoinDetails) {
    this.tokens.delete(tokenId);
    this.joined = details;
    const peers = [{ number: 1, peerAddress: "127.0.0.1:1", apiAddress: "127.0.0.1:2" }];
    return { ok: true as const, value: { clusterId: "ab".repeat(16), number: 4, peers } };
  }
}

const details: JoinDetails = {
  uuid: "12".repeat(16),
  peerAddress: "n1:3303",
  portalAddress: "vm:3263",
  apiAddress: "127.0.0.1:3283",
  domain: "rack-2",
  spare: true,
  capacityBytes: 2 ** 40,
};

async function withServer(
  run: (address: string, backend: EchoBackend) => Promise<void>,
): Promise<void> {
  const backend = new EchoBackend();
  const server = await startApiServer(serverOptions(backend));
  try {
    await run(`127.0.0.1:${server.port}`, backend);
  } finally {
    await server.close();
  }
}

function serverOptions(backend: EchoBackend): Parameters<typeof startApiServer>[0] {
  return {
    host: "127.0.0.1",
    port: 0,
    backendFor: (by) => {
      backend.by = by;
      return backend;
    },
    secret,
    metrics: async () => "endisk_up 1\n",
    health: () => ({ ready: true, facts: { brick: 1 } }),
    log: () => {},
  };
}

function clientOf(address: string, key = secret): ApiClient {
  return new ApiClient({ addresses: [address], secret: key, by: "\u00c5sa on db1" });
}

test("a member's call passes values both ways, 53-bit sizes included", async () => {
  await withServer(async (address) => {
    const reply = await clientOf(address).volumeCreate("disk1", 2 ** 52, 2);
    assert.deepEqual(reply, { ok: true, value: volumeNamed("disk1", 2 ** 52, 2) });
  });
});

test("events after a sequence pass with their numbers and times whole", async () => {
  await withServer(async (address) => {
    const since = 2 ** 53 - 2;
    const reply = await clientOf(address).events(since);
    assert.deepEqual(reply, { ok: true, value: { events: [eventAt(since + 1)] } });
    const stranger = await clientOf(address, Buffer.alloc(32, 8)).events(0);
    assert.equal(!stranger.ok && stranger.fault.code, "refused");
  });
});

test("faults pass as values", async () => {
  await withServer(async (address) => {
    assert.deepEqual(await clientOf(address).brickShow(9), {
      ok: false,
      fault: { code: "not_found", message: "no brick 9" },
    });
    const reply = await clientOf(address).status();
    assert.equal(!reply.ok && reply.fault.code, "unavailable");
  });
});

test("the server checks what the client could have sent unchecked", async () => {
  await withServer(async (address, backend) => {
    for (const [name, size, copies] of [
      ["Disk", 2 ** 20, 2],
      ["disk", 2 ** 20 + 1, 2],
      ["disk", 0, 2],
      ["disk", 2 ** 20, 9],
    ] as const) {
      const reply = await clientOf(address).volumeCreate(name, size, copies);
      assert.equal(!reply.ok && reply.fault.code, "invalid");
    }
    assert.equal(backend.calls, 0);
  });
});

test("credentials pass sealed, as a record or none", async () => {
  await withServer(async (address, backend) => {
    const client = clientOf(address);
    const name = "iqn.2026-11.example:host";
    const seal = (digit: string) => ({ sealed: digit.repeat(88), fingerprint: digit.repeat(32) });
    const chap: ChapRecord = {
      user: "user",
      secret: seal("a"),
      weakest: "sha1",
      mutual: { user: "target", secret: seal("b") },
    };
    const set = await client.initiatorSet(name, chap, false);
    const volumes = [{ name: "disk", lun: -1 }];
    const shown = { name, user: "user", weakest: "sha1", mutualUser: "target", volumes };
    assert.deepEqual(set, { ok: true, value: shown });
    await client.initiatorSet(name, null, true);
    await client.initiatorSet(name, { ...chap, mutual: null }, true);
    assert.deepEqual(backend.initiators, [
      { name, chap },
      { name, chap: null },
      { name, chap: { ...chap, mutual: null } },
    ]);
    const list = await client.initiatorList();
    assert.equal(list.ok && list.value.initiators.length, 3);
    assert.equal((await client.discoveryChap(chap)).ok, true);
    assert.deepEqual(backend.discovery, chap);
    assert.equal((await client.discoveryChap(null)).ok, true);
    assert.equal(backend.discovery, null);
  });
});

test("names, LUNs and credentials of a wrong form reach nothing", async () => {
  await withServer(async (address, backend) => {
    const client = clientOf(address);
    const name = "iqn.2026-11.example:host";
    const clear = { sealed: "a secret in clear", fingerprint: "0".repeat(32) };
    const chap = { user: "u", secret: clear, weakest: "md5", mutual: null } as const;
    for (const asked of [
      client.initiatorSet("IQN.2026-11.example:host", null, false),
      client.initiatorSet("host", null, false),
      client.initiatorSet(name, chap, false),
      client.volumeAllow("disk", name, 256),
      client.volumeAllow("Disk", name, 0),
      client.volumeDeny("disk", "host"),
    ]) {
      const reply = await asked;
      assert.equal(!reply.ok && reply.fault.code, "invalid");
    }
    assert.deepEqual(backend.initiators, []);
    assert.equal((await client.volumeAllow("disk", name, -1)).ok, true);
  });
});

test("a caller with another secret is refused and reaches nothing", async () => {
  await withServer(async (address, backend) => {
    const reply = await clientOf(address, Buffer.alloc(32, 8)).volumeCreate("disk1", 2 ** 20, 2);
    assert.equal(!reply.ok && reply.fault.code, "refused");
    assert.equal(backend.calls, 0);
  });
});

test("a call without the proof reaches nothing", async () => {
  await withServer(async (address, backend) => {
    for (const headers of [{}, { "endisk-proof": "00".repeat(32) }]) {
      const body = JSON.stringify({ name: "disk1", sizeBytes: 2 ** 20, copies: 2, encrypt: false });
      const url = `http://${address}/member/VolumeCreate`;
      const reply = await fetch(url, { method: "POST", headers, body });
      assert.deepEqual(await reply.json(), { ok: false, fault: { code: "refused", message: "" } });
    }
    assert.equal(backend.calls, 0);
  });
});

test("a call says who makes it", async () => {
  await withServer(async (address, backend) => {
    await clientOf(address).volumeShow("disk1");
    assert.equal(backend.by, "\u00c5sa on db1");
  });
});

test("a dead address is passed over", async () => {
  await withServer(async (address) => {
    const client = new ApiClient({ addresses: ["127.0.0.1:1", address], secret });
    assert.equal((await client.volumeShow("disk0")).ok, true);
  });
});

test("a change goes to the next brick only if the first has certainly done nothing", async () => {
  await withServer((first, failing) =>
    withServer(async (second, other) => {
      const options = { addresses: [first, second], secret };
      const client = new ApiClient(options);
      const said = async (create: () => Promise<AdminReply<never>>, asking = client) => {
        Object.assign(failing, { volumeCreate: create });
        const reply = await asking.volumeCreate("disk1", 2 ** 20, 2);
        assert.equal(other.calls, 0);
        return reply.ok ? "" : reply.fault.message;
      };
      const uncertain = /\. The command may have been carried out.*`endisk events`/;
      assert.match(await said(async () => noLeader), uncertain);
      // The deadline includes the handshake, which a busy machine must be able to finish.
      const hasty = new ApiClient({ ...options, deadlineMs: 1000 });
      assert.match(await said(() => new Promise(() => {}), hasty), uncertain);
      const fault = { code: "unavailable", message: "brick 3 is down" } as const;
      assert.equal(await said(async () => ({ ok: false, fault })), "brick 3 is down");
      failing.isLed = false;
      assert.ok((await client.volumeCreate("disk1", 2 ** 20, 2)).ok);
      assert.equal(other.calls, 1);
    }),
  );
});

test("what a brick says does not begin with the addresses of the others", async () => {
  await withServer(async (address, backend) => {
    backend.isLed = false;
    const client = new ApiClient({ addresses: ["127.0.0.1:1", address, address], secret });
    assert.deepEqual(await client.volumeDelete("disk0", false, false), noLeader);
  });
});

test("what is no brick, or does not answer, is named for what it is", async () => {
  const said = async (serve: (socket: Socket) => void) => {
    const server = createServer(serve);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as { port: number };
    const client = new ApiClient({ addresses: [`127.0.0.1:${port}`], secret, deadlineMs: 500 });
    const reply = await client.volumeShow("disk0");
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
    await said((socket) => socket.setTimeout(2000, () => socket.destroy())),
    "no answer in time",
  );
});

test("a connection that does not finish its request is closed", async () => {
  const server = await startApiServer({ ...serverOptions(new EchoBackend()), requestMsMax: 50 });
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

test("a token lets one brick in, once", async () => {
  await withServer(async (address, backend) => {
    const made = await clientOf(address).token(3_600_000);
    assert.ok(made.ok);
    const token = parseJoinToken(made.value.token);
    assert.ok(token);
    const grant = await joinCluster(address, token, details);
    assert.ok(grant.ok);
    assert.deepEqual(grant.value.secret, secret);
    assert.equal(grant.value.number, 4);
    assert.equal(grant.value.peers[0]?.apiAddress, "127.0.0.1:2");
    assert.deepEqual({ ...backend.joined }, details);
    const again = await joinCluster(address, token, details);
    assert.equal(!again.ok && again.fault.code, "refused");
  });
});

test("a join with a wrong secret part is refused and does not spend the token", async () => {
  await withServer(async (address, backend) => {
    const made = await clientOf(address).token(60_000);
    assert.ok(made.ok);
    const token = parseJoinToken(made.value.token)!;
    const forged = await joinCluster(address, { id: token.id, hash: "00".repeat(32) }, details);
    assert.equal(!forged.ok && forged.fault.code, "refused");
    assert.equal(backend.tokens.size, 1);
    assert.equal((await joinCluster(address, token, details)).ok, true);
  });
});

test("metrics and health are served as plain HTTP on the same port", async () => {
  await withServer(async (address) => {
    const metrics = await fetch(`http://${address}/metrics`);
    assert.equal(await metrics.text(), "endisk_up 1\n");
    const health = await fetch(`http://${address}/health`);
    assert.deepEqual(await health.json(), { status: "ok", brick: 1 });
    assert.equal((await fetch(`http://${address}/volumes`)).status, 404);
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

test("a reply has space for all volumes, each with many initiators", () => {
  const access = Array.from({ length: 64 }, (_, lun) => {
    return { initiator: `iqn.1998-01.com.vmware:esx-${lun}.example.com:1234567890:64`, lun };
  });
  const volume = JSON.stringify({ ...volumeNamed("disk", 2 ** 50, 2), access });
  assert.ok(volume.length * volumesMax <= replyBytesMax, `${volume.length} bytes each`);
});

test("a sealed grant opens only for its token and request, unchanged", () => {
  const hash = "11".repeat(32);
  const nonce = Buffer.alloc(32, 1);
  const sealed = sealGrant(hash, nonce, Buffer.alloc(12, 2), Buffer.from("grant"));
  assert.equal(openGrant(hash, nonce, sealed)?.toString(), "grant");
  assert.equal(openGrant("12".repeat(32), nonce, sealed), null);
  assert.equal(openGrant(hash, Buffer.alloc(32, 3), sealed), null);
  for (let at = 0; at < sealed.length; at += 1) {
    const bent = Buffer.from(sealed);
    bent[at]! ^= 1;
    assert.equal(openGrant(hash, nonce, bent), null);
  }
  assert.equal(openGrant(hash, nonce, Buffer.alloc(5)), null);
});
