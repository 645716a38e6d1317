import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { test } from "node:test";
import { diagnosedUserOf, listedUserOf } from "./socket-owner-io.ts";

/** Only root can play another user. */
const uid = process.geteuid!() || 4321;
const hasIpv6 = networkInterfaces().lo?.some(({ family }) => family === "IPv6");

for (const [listen, host] of [
  ["127.0.0.1", "127.0.0.1"],
  ["127.0.0.2", "127.0.0.2"],
  ["127.0.0.1", "::ffff:127.0.0.1"],
  ["::ffff:127.0.0.1", "127.0.0.1"],
  ["::1", "::1"],
] as const) {
  const skip = !hasIpv6 && (listen + host).includes(":");
  test(`both ways find who connects to ${listen} as ${host}, until it closes`, {
    skip,
  }, async (t) => {
    const server = createServer({ allowHalfOpen: true }).listen(0, listen);
    t.after(() => server.close());
    await once(server, "listening");
    const { port: localPort } = server.address() as AddressInfo;
    const script = `exec 3<>/dev/tcp/${host}/${localPort}; read -u 3`;
    const client = spawn("bash", ["-c", script], { uid, cwd: "/", stdio: "ignore" });
    const [socket] = (await once(server, "connection")) as [Socket];
    t.after(() => socket.destroy());
    const ends = {
      ...{ remoteAddress: socket.remoteAddress!, remotePort: socket.remotePort! },
      ...{ localAddress: socket.localAddress!, localPort },
    };
    assert.deepEqual([diagnosedUserOf(ends), listedUserOf(ends)], [uid, uid]);
    client.kill();
    await once(socket.resume(), "end");
    assert.deepEqual([diagnosedUserOf(ends), listedUserOf(ends)], [null, null]);
  });
}

const lacksNamespaces = spawnSync("unshare", ["--user", "true"]).status !== 0;

test("a user namespace names no user that it does not map", { skip: lacksNamespaces }, () => {
  const script = `
    import { connect, createServer } from "node:net";
    import { peerUserOf } from "${import.meta.resolve("./socket-owner-io.ts")}";
    const server = createServer((socket) => {
      console.log(String(peerUserOf(socket)));
      process.exit();
    }).listen(0, "127.0.0.1", () => connect(server.address().port, "127.0.0.1"));`;
  const args = ["--user", process.execPath, "--input-type=module", "--eval", script];
  assert.equal(spawnSync("unshare", args, { encoding: "utf8" }).stdout, "null\n");
});
