import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { memoryBytesDefault } from "../../brick/memory/memory-budget.ts";
import type { Pairing } from "../../brick/platform/site-network.ts";
import { parseAddress } from "../../brick/rpc/address.ts";
import { Handshake, type HandshakeIdentity, nonceBytes } from "../../brick/rpc/handshake.ts";
import { RealSiteNetwork } from "../../brick/site/site-network-io.ts";
import { KiB, MiB } from "../../brick/sizes.ts";
import { parseSiteToken } from "../../control/site/site-token.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { Initiator } from "../harness/load/initiator-io.ts";
import { type RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { succeeds } from "../harness/wait-io.ts";
import type { Target } from "./flooder-io.ts";
import { plainly, type Scenario, unharmed } from "./scenarios.ts";

/** Strangers and a viewer who flood all ports of the brick that a host uses. */

const flooder = fileURLToPath(new URL("flooder-io.ts", import.meta.url));
const floodMs = 10_000;
const volumesAtOnce = 50;
const admin = { name: "ada", password: "correct horse" };

/** `volumeCount` idle volumes make the status costly. */
export function floodScenario(volumeCount: number): Scenario {
  return {
    name: "flood",
    about: "strangers and a viewer flood all ports of the brick that is logged in to",
    rounds: 3,
    promised: { ...unharmed, pauseMsMax: 1000 },
    begin: plainly({ siteHost: "127.0.0.1" }, async (stage) => {
      const { cluster } = stage;
      if ((await cluster.callApi("GET /v1/users")).items.length === 0)
        await populate(cluster, volumeCount);
      const brick = await stage.gateway();
      const target = await targetAt(cluster, brick);
      const pairing = await newPairing(cluster);
      return stage.round([brick], async () => {
        const flood = spawn(process.execPath, [flooder], { stdio: ["pipe", "inherit", "inherit"] });
        flood.stdin.write(JSON.stringify(target));
        try {
          await sleep(floodMs / 2);
          await Promise.all([letOthersIn(cluster, brick, pairing), sleep(floodMs / 2)]);
          assert.equal(flood.exitCode, null, "the flood has ended early");
        } finally {
          await endProcess(flood, "SIGTERM");
        }
        const peakBytes = peakMemoryBytes(cluster.pid(brick));
        assert.ok(peakBytes <= memoryBytesDefault, `the brick took ${peakBytes / MiB} MiB`);
      });
    }),
  };
}

/** Adds an admin, a certificate, and idle volumes. */
async function populate(cluster: RealCluster, volumeCount: number): Promise<void> {
  const code = (await cluster.callApi("POST /v1/login-links")).links[0]!.split("#")[1]!;
  await cluster.callApi("POST /v1/session/first", { code, ...admin });
  await cluster.callApi("POST /v1/certificate/make");
  for (let from = 0; from < volumeCount; from += volumesAtOnce) {
    const names = Array.from({ length: volumesAtOnce }, (_, at) => `idle${from + at}`);
    await Promise.all(
      names.map((name) => cluster.callApi("POST /v1/volumes", { name, sizeBytes: MiB })),
    );
  }
}

async function targetAt(cluster: RealCluster, brick: number): Promise<Target> {
  const { token } = await cluster.callApi("POST /v1/api-tokens", { name: `viewer${Date.now()}` });
  const api = cluster.api(brick);
  const page = await (await fetch(`http://${api}/`)).text();
  const script = `/${/page\/\w+\/main\.ts/.exec(page)![0]}`;
  const [portal, listen] = [cluster.portal(brick), cluster.listen(brick)];
  const hello = new Handshake(await siteIdentity(cluster), randomBytes(nonceBytes), 1).hello();
  const site = { address: cluster.siteListen(brick), hello: hello.toString("hex") };
  return { api, portal, listen, site, token, script };
}

/** Makes a site token, and returns the pairing that it opens. */
async function newPairing(cluster: RealCluster): Promise<Pairing> {
  const { id, secret } = parseSiteToken((await cluster.callApi("POST /v1/site-tokens")).token)!;
  return { id, secret: Buffer.from(secret, "hex"), side: 2 };
}

async function siteIdentity(cluster: RealCluster): Promise<HandshakeIdentity> {
  const { id, secret, side } = await newPairing(cluster);
  return { self: side, clusterId: `site ${id}`, secret, encrypt: true };
}

/** An admin signs in, the command line gets an answer, a host logs in, and a site connects. */
async function letOthersIn(cluster: RealCluster, brick: number, pairing: Pairing): Promise<void> {
  // A starved brick accepts connections slowly, so an attempt may time out.
  const retried = (what: string, attempt: () => Promise<unknown>) =>
    cluster.waitFor(what, () => succeeds(attempt()));
  const api = cluster.api(brick);
  const headers = { "content-type": "application/json" };
  const signIn = { method: "POST", headers, body: JSON.stringify(admin) };
  const login = { ...parseAddress(cluster.portal(brick)), target: targetOf("disk0") };
  let status = 0;
  await Promise.all([
    retried("an admin gets an answer", async () => {
      ({ status } = await fetch(`http://${api}/v1/session`, signIn));
    }),
    retried("a command gets an answer", () => cluster.endisk("brick", "list", "--api", api)),
    retried("a host logs in", async () => (await Initiator.connect(login)).logout()),
    retried("a site connects", async () => {
      (await new RealSiteNetwork(null).dial(cluster.siteListen(brick), pairing)).close();
    }),
  ]);
  assert.equal(status, 200, "the admin cannot sign in");
}

function peakMemoryBytes(pid: number): number {
  return Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))![1]) * KiB;
}
