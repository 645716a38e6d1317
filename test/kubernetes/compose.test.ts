import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { imageName } from "../../tools/packaging/image.ts";
import { Lab } from "../operators/machines-io.ts";
import { root } from "../tiers/tiers.ts";
import { type ContainerOptions, despiteKills, imageIn } from "./containers-io.ts";
import { kubernetesProgram, until } from "./control-plane-io.ts";

/** Docker Compose reads the compose files, and runc runs what they say from the image. */

const lab = await Lab.open();
after(() => lab.close());
const run = await imageIn(lab);
const sh = (script: string) => outputOf(runProgram, ...lab.inside(script));
const started = /brick \d+ \(boot \d+\): portal/;

interface Service {
  image: string;
  command: string[];
  environment: Record<string, string>;
  volumes: { source: string; target: string }[];
  read_only?: boolean;
  ports: { target: number; published: string; host_ip: string }[];
}

function serviceIn(file: string, env: Record<string, string>): Service {
  const args = ["-f", join(root, "tools/packaging/compose", file), "config", "--format=json"];
  const text = execFileSync(kubernetesProgram("docker-compose"), args, { env, stdio: "pipe" });
  return Object.values<Service>(JSON.parse(String(text)).services)[0]!;
}

/** The service's container on a machine whose files are below a folder of the lab. */
function containerOf(service: Service, machine: string, more = {}): ContainerOptions {
  assert.equal(service.image, imageName);
  const mounts = service.volumes.map(({ source, target }) => [target, pathOn(machine, source)]);
  return {
    args: service.command,
    environment: { ...service.environment, ...more },
    mounts: Object.fromEntries(mounts),
    isReadOnly: service.read_only === true,
  };
}

const pathOn = (machine: string, path: string) => join(lab.folder, machine, path);

function brickOn(number: number, JOIN = ""): ContainerOptions {
  const service = serviceIn("brick.yaml", { ADDRESS: `10.0.0.${number}`, FOLDER: "/srv/d", JOIN });
  return containerOf(service, `m${number}`, { ENDISK_BRICK_CAPACITY: "1GiB" });
}

test("the trial prints a link that signs in through a published port", async () => {
  await sh(`
    ip netns add trial
    ip link add trial master ${lab.bridge} up type veth peer eth0 netns trial
    ip -n trial address add 10.0.0.9/24 dev eth0
    ip -n trial link set eth0 up
    ip -n trial link set lo up`);
  const service = serviceIn("trial.yaml", {});
  // Kubernetes' variables for Services, and those of other commands, must not disturb it.
  const others = { ENDISK_UP_PORT: "tcp://10.1.1.1:1", ENDISK_BRICK_WITNESS: "true" };
  const more = { ENDISK_UP_CAPACITY: "1GiB", ...others };
  const trial = run({ ...containerOf(service, "trial", more), network: "trial" });
  await trial.printed(/endisk ready: disk0 at 127\.0\.0\.1:3260 127\.0\.0\.1:3261/);
  const link = new URL((await trial.printed(/Dashboard: (\S+)/))[1]!);
  assert.equal(link.origin, "https://127.0.0.1:3280");
  const published = service.ports.map((port) => `${port.host_ip}:${port.published}=${port.target}`);
  for (const port of [3260, 3261, 3262, 3280]) {
    assert.ok(published.includes(`127.0.0.1:${port}=${port}`));
  }
  const body = { code: link.hash.slice(1), name: "owner", password: "four unrelated long words" };
  const reply =
    await sh(`curl -sk --noproxy '*' --connect-to ::10.0.0.9: -H 'Origin: ${link.origin}' \
    --json '${JSON.stringify(body)}' ${link.origin}/v1/session/first`);
  assert.deepEqual(JSON.parse(reply), { user: "owner", role: "admin" });
  assert.match(await trial.exec("endisk volume list"), /disk0/);

  const orphan = await trial.exec("sh -c '(sleep 0.1 >/dev/null 2>&1 & echo $!)'");
  await until("the orphan to be reaped", 20_000, () => trial.exec(`test ! -e /proc/${orphan}`));
  assert.equal(await trial.stop("TERM"), 0);
  assert.match(trial.output(), /endisk stopped/);
});

test("a folder on the container's own overlay is refused", async () => {
  const brick = brickOn(1);
  const [data, state] = ["/srv/d", "/var/lib/endisk"];
  const only = (path: string) => ({ [path]: pathOn("unused", path) });
  const cases: [string, ContainerOptions][] = [
    ["/endisk-data", { args: ["up"], environment: {}, mounts: {} }],
    [data, { ...brick, isReadOnly: false, mounts: only(state) }],
    [state, { ...brick, isReadOnly: false, mounts: only(data) }],
  ];
  for (const [folder, options] of cases) {
    const container = run(options);
    assert.equal(await container.ended, 2);
    assert.match(container.output(), RegExp(`${folder} lies in the container's own file system`));
  }
});

test("a wrong variable is named in the error", async () => {
  const brick = brickOn(1);
  const environment = { ...brick.environment, ENDISK_BRICK_CAPACITY: "much" };
  const container = run({ ...brick, environment });
  assert.equal(await container.ended, 2);
  assert.match(container.output(), /--capacity "much" is not .*\(see ENDISK_BRICK_CAPACITY\)/);
  assert.throws(() => serviceIn("brick.yaml", { FOLDER: "/srv/d" }), /set ADDRESS/);
});

test("bricks that are killed at every step create one cluster, and join it once", async () => {
  await sh(`for n in 1 2; do ip address add 10.0.0.$n/24 dev ${lab.bridge}; done`);
  const interrupted = (options: ContainerOptions, name: string) =>
    despiteKills(() => run({ ...options, stepsFolder: pathOn(name, "steps") }), started);
  const first = await interrupted(brickOn(1), "m1");
  const token = await first.container.exec("endisk join-token");
  mkdirSync(pathOn("m2", "/var/lib/endisk"), { recursive: true });
  writeFileSync(pathOn("m2", "/var/lib/endisk/join.token"), token, { mode: 0o600 });
  // This one is also the test of a processor without AVX2.
  const joining = brickOn(2, "10.0.0.1:3280");
  const environment = { ...joining.environment, GLIBC_TUNABLES: "glibc.cpu.hwcaps=-AVX2" };
  const second = await interrupted({ ...joining, environment }, "m2");
  assert.match(await second.container.exec("sh -c 'cat /proc/[0-9]*/maps'"), /librocksdb\.so/);
  assert.ok(first.kills >= 8 && second.kills > first.kills, `${first.kills}, ${second.kills}`);
  await until("two bricks", 60_000, async () => {
    const { items } = JSON.parse(await second.container.exec("endisk brick list --json"));
    assert.deepEqual(
      items.map(({ number, status }: { number: number; status: string }) => `${number} ${status}`),
      ["1 up", "2 up"],
    );
    return true;
  });
  for (const { container } of [second, first]) assert.equal(await container.stop("TERM"), 0);
});

test("the first brick creates no second cluster while its disk is missing", async () => {
  const [folder, away] = [pathOn("m1", "/srv/d"), pathOn("m1", "away")];
  renameSync(folder, away);
  const refused = run(brickOn(1));
  assert.equal(await refused.ended, 2);
  assert.match(refused.output(), /\/srv\/d had brick 1 of cluster \w+, and now has none: mount/);
  assert.ok(!existsSync(join(folder, "brick.json")));
  await sh(`rm -r ${folder}; mv ${away} ${folder}`);
  const returned = run(brickOn(1));
  await returned.printed(/brick 1 \(boot (?!1\))\d+\)/);
  await returned.stop("TERM");
});

test("a folder with data but without its identity is not taken for an empty one", async () => {
  await sh(`cd ${pathOn("m1", "")}; rm -r srv/d/brick.json var/lib/endisk`);
  const refused = run(brickOn(1));
  assert.equal(await refused.ended, 5);
  assert.match(refused.output(), /holds other data/);
  assert.ok(existsSync(pathOn("m1", "/srv/d/keys.sealed")));
});
