import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { readIdentity } from "../../tools/endisk/data-folder/brick-identity-io.ts";
import { applyChange, planChanges } from "../../tools/endisk/setup/changes-io.ts";
import { type SetupOptions, wishesOf } from "../../tools/endisk/setup/wishes.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

/** Changes machines as docs/guides/bricks.md says, without systemd. The tests run in order. */

const all = [1, 2, 3, 4];
/** The machine of each brick. Machine m has the address 127.0.NETWORK.m. */
const places = [1, 2, 3, 2];
let [network, namePrefix] = [0, "m"];
const host = (brick: number) => `127.0.${network}.${places[brick - 1]}`;
const command = (brick: number) => [
  "env",
  `ENDISK_BRICK_MACHINE=${namePrefix}${places[brick - 1]}`,
];
const cluster = new RealCluster({ bricks: 4, capacity: "512MiB", machines: { host, command } });
after(() => cluster.dispose());

const recoveryKeyFile = join(cluster.folder, "recovery.key");
const identityOf = (brick: number) => readIdentity(cluster.brickFolder(brick))!;
const read = (portal: number) => qemuIo(cluster.url(portal), "read -P 7 0 1M", "read -P 8 1G 1M");

async function stop(...bricks: number[]): Promise<void> {
  for (const brick of bricks) cluster.signal(brick, "SIGTERM");
  for (const brick of bricks) await cluster.waitGone(brick);
}

async function setUp(bricks: number[], optionsOf: (brick: number) => SetupOptions): Promise<void> {
  for (const brick of bricks) {
    const machine = { others: [], ownHost: async () => host(brick) };
    const { recoveryKeyFile: keyFile, ...options } = optionsOf(brick);
    const wishes = wishesOf(options);
    await applyChange((await planChanges([cluster.brickFolder(brick)], wishes, machine))[0]!);
    cluster.restartBrick(brick, keyFile ? ["--recovery-key-file", keyFile] : []);
  }
  for (const brick of bricks) await cluster.waitHealthy(brick);
}

test("a cluster that is shut down at once returns, with new racks and capacities", async () => {
  await cluster.startSeparately();
  writeFileSync(recoveryKeyFile, await cluster.endisk("secret", "recovery-key"), { mode: 0o600 });
  await qemuIo(cluster.url(1), "write -P 7 0 1M", "write -P 8 1G 1M");
  await stop(...all);
  await setUp(all, (brick) => ({ domain: `r${places[brick - 1]}`, capacity: "1GiB" }));
  await read(2);
  assert.doesNotMatch(cluster.lines.join("\n"), /still waits|last write is incomplete/);
  assert.equal((await cluster.status()).space.capacityBytes, 4 * 2 ** 30);
});

test("a moved disk takes its new machine's rack, and that machine may then fail", async () => {
  await stop(4);
  places[3] = 1;
  await setUp([4], () => ({ address: host(4) }));
  await cluster.waitFor("brick 4 remembers its rack", () => identityOf(4).domain === "r1");
  await cluster.waitFor("machine 1 can stop", async () => {
    return (await cluster.tryEndisk("brick", "can-stop", "1", "--whole-machine")).code === 0;
  });
  await stop(1, 4);
  await read(2);
});

test("machines with new systems, names and addresses find each other", async () => {
  await stop(2, 3);
  rmSync(join(cluster.folder, "state"), { recursive: true });
  [network, namePrefix] = [1, "new"];
  const peer = all.map((brick) => cluster.listen(brick));
  await setUp(all, (brick) => ({ address: host(brick), peer, recoveryKeyFile }));
  await read(3);
  const { bricks } = await cluster.status();
  assert.deepEqual(
    bricks.map(({ domain }) => domain),
    ["r1", "r2", "r3", "r1"],
  );
  await cluster.waitFor("the folders have forgotten the old addresses", () => {
    return !/127\.0\.0\.|searchAt/.test(JSON.stringify(all.map(identityOf)));
  });
});
