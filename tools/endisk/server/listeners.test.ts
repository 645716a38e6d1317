import assert from "node:assert/strict";
import dns from "node:dns/promises";
import { mkdtempSync, rmSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { isLoopback, isWildcard, parseAddress } from "../../../brick/rpc/address.ts";
import { listenHost } from "../../../brick/rpc/listen-host-io.ts";
import { openNetwork } from "../../../brick/rpc/network-io.ts";
import { RealSiteNetwork } from "../../../brick/site/site-network-io.ts";
import { listenApiFront } from "../../../control/api/api-front-io.ts";
import { probePort } from "../../../control/api/blocked-ports-io.ts";
import { startPortal } from "../../../iscsi/portal.ts";
import { TestAuthority } from "../../../iscsi/testing/authority.ts";
import { memoryDirectory } from "../../../iscsi/testing/memory-volume.ts";
import { freePort } from "../../../test/harness/free-port-io.ts";
import { openBackupServer } from "../backup-server/server-process-io.ts";

const log = () => {};
const secret = Buffer.alloc(32);

/** Each opens one of END's listeners on a free port. */
const listeners = {
  peer: async (host: string) => {
    const identity = { self: 1, clusterId: "0".repeat(32), secret, encrypt: true };
    const network = await openNetwork({ ...identity, boot: 1, listen: `${host}:0`, log });
    return { port: parseAddress(network.address).port, close: () => network.close() };
  },
  portal: async (host: string) => {
    const directory = memoryDirectory([]);
    const portal = {
      announce: `${host}:3260`,
      tag: 1,
      directory,
      authority: new TestAuthority(directory),
    };
    const { address, close } = await startPortal({ ...portal, listen: `${host}:0`, log });
    return { port: parseAddress(address).port, close };
  },
  API: (host: string) => {
    const tls = { clusterSecret: () => secret, certificate: () => null };
    const pages = {
      metrics: async () => "",
      health: () => ({ ready: true, facts: {} }),
      http: log,
    };
    return listenApiFront({ host, port: 0, tls, log, ...pages });
  },
  site: async (host: string) => {
    const network = await new RealSiteNetwork(null).openPort(`${host}:0`);
    return { port: parseAddress(network.address!).port, close: () => network.close() };
  },
  "backup server's": async (host: string) => {
    const [folder, port] = [mkdtempSync(join(tmpdir(), "endisk-server-")), await freePort()];
    const place = { folder, listen: { host, port }, address: `${host}:${port}` };
    const server = await openBackupServer({ ...place, name: "lab", sizeBytes: 2 ** 30, log });
    return { port, close: () => server.close().finally(() => rmSync(folder, { recursive: true })) };
  },
};

for (const [name, open] of Object.entries(listeners)) {
  test(`the ${name} port at a name that means 127.0.1.1 is open at other addresses`, async (t) => {
    t.mock.method(dns, "lookup", async () => ({ address: "127.0.1.1", family: 4 }));
    const listener = await open("node2");
    t.after(() => listener.close());
    assert.equal((await probePort(`127.0.0.2:${listener.port}`)).answer, "open");
  });
}

test("only the machine's own name opens more than loopback", async (t) => {
  const cases = [
    [`${hostname()}.example.org`, "127.0.0.1", hostname() !== "localhost"],
    [hostname(), "192.0.2.7", false],
    ["127.0.1.1", "127.0.1.1", false],
    ["127.000.001.001", "127.0.1.1", false],
    ["localhost", "127.0.1.1", false],
    ["localhost.localdomain", "127.0.0.1", false],
    [`${hostname()}.localhost`, "127.0.0.1", false],
    ["ip6-loopback", "::1", false],
    ["my-test-brick", "127.0.0.1", false],
  ] as const;
  for (const [host, address, isOpened] of cases) {
    const lookup = t.mock.method(dns, "lookup", async () => ({ address, family: 4 }));
    assert.equal(isWildcard(await listenHost(host)), isOpened, host);
    // Portals and peers trust such a host to be out of the network's reach.
    assert.ok(!isOpened || !isLoopback(host), host);
    lookup.mock.restore();
  }
});
