import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Status } from "../../control/api/resources/cluster-resources.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { runProgram } from "../../tools/linux/run-program-io.ts";
import { Lab, type Machine } from "./machines-io.ts";
import { buildPackage } from "./packages-io.ts";

/** `endisk setup` on two machines and a witness. Each test goes on where the last one ended. */

const lab = await Lab.open();
after(() => lab.close());
const [a, b, witness, deb] = await Promise.all([
  lab.addMachine("a", { disks: ["/srv/disk1", "/srv/disk-2"] }),
  lab.addMachine("b", { disks: ["/srv/disk1", "/srv/disk2"] }),
  lab.addMachine("w"),
  buildPackage(lab.folder),
]);
await Promise.all([a, b, witness].map((machine) => machine.install(deb)));

const timeoutMs = 180_000;
let token = "";

async function setup(machine: Machine, line: string, input = token) {
  const args = ["setup", ...line.split(" ").filter(Boolean)];
  const { exit, stdout, stderr } = await machine.run("endisk", args, { input, timeoutMs });
  return { exit, text: `${stdout}${stderr}` };
}

async function succeeds(...call: Parameters<typeof setup>): Promise<string> {
  const { exit, text } = await setup(...call);
  assert.equal(exit, 0, text);
  return text;
}

/** The command must fail as told, and leave the machine's services as they were. */
async function refused(call: Parameters<typeof setup>, exit: number, why: RegExp): Promise<void> {
  const units = () => call[0].sh("ls /etc/systemd/system/multi-user.target.wants");
  const before = await units();
  const result = await setup(...call);
  assert.match(result.text, why);
  assert.equal(result.exit, exit, result.text);
  assert.equal(await units(), before);
}

async function until(what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (const endMs = performance.now() + timeoutMs; !(await isDone()); await sleep(500)) {
    assert.ok(performance.now() < endMs, `it never happened that ${what}`);
  }
}

async function statusAt(machine: Machine): Promise<Status | null> {
  const { stdout } = await machine.run("endisk", ["status", "--json"]);
  return stdout === "" ? null : JSON.parse(stdout);
}

/** Runs commands of qemu-io on the volume, through the machine's first portal. */
async function diskIo({ address }: Machine, command: string, withinMs = timeoutMs) {
  const url = `iscsi://${address}/iqn.2026-11.endisk:db/0`;
  const call = lab.onBridge("qemu-io", ["-f", "raw", "-c", command, url]);
  const { exit, stdout, stderr } = await runProgram(...call, { timeoutMs: withinMs });
  assert.doesNotMatch(`${stdout}${stderr}`, /verification failed/);
  return exit === 0;
}

const untilCanStop = (asked: Machine, brick: number) =>
  until(`brick ${brick} can stop`, async () => {
    const args = ["brick", "can-stop", String(brick), "--whole-machine"];
    return (await asked.run("endisk", args)).exit === 0;
  });

test("wrong folders and options are refused before anything changes", async () => {
  await a.sh("mkdir -p /srv/used /srv/unmounted /srv/disk1/in /root/own; echo x >/srv/used/film");
  await a.sh("echo '/dev/sdz /srv/unmounted ext4 noauto' >>/etc/fstab");
  const { usage, conflict, unhealthy, unavailable } = exitCode;
  await refused([a, ""], usage, /FOLDER is missing/);
  await refused([a, "/srv/dsik1"], usage, /\/srv\/dsik1 does not exist/);
  await refused([a, "/dev/null"], usage, /is not a folder/);
  await refused([a, "/srv/disk1/in /srv/disk1"], usage, /lies inside \/srv\/disk1/);
  await a.sh("rmdir /srv/disk1/in");
  await refused([a, "/srv/disk1 /srv/../srv/disk1"], usage, /is given twice/);
  await refused([a, "/root/own"], usage, /cannot see \/root/);
  await refused([a, "/srv/disk1 /srv/used"], conflict, /holds other data \(film\)/);
  await refused([a, "/srv/unmounted"], unhealthy, /not mounted/);
  await refused([a, "/srv/disk1 --address 10.9.9.9"], usage, /not an address of this machine/);
  await refused([a, "/srv/disk1 --join 10.0.0.2"], unavailable, /cannot reach 10.0.0.2:3280/);
  await refused([a, "--witness"], usage, /--witness belongs to --join/);
  await lab.prepare("ip -n a address add 10.7.0.1/24 dev eth0");
  await refused([a, "/srv/disk1"], usage, /10.0.0.1 \(eth0\), 10.7.0.1 \(eth0\); choose one/);
  await lab.prepare("ip -n a address delete 10.7.0.1/24 dev eth0");
  assert.equal(await a.sh("ls /srv/disk1; stat -c %U /srv/disk1"), "lost+found\nroot");
});

test("the first machine creates the cluster, and a second call changes nothing", async () => {
  const text = await succeeds(a, "/srv/disk1 /srv/disk-2");
  assert.match(text, /^Created a new cluster/m);
  assert.match(text, /speed +a flush in \/srv\/disk1 takes .* of large writes/s);
  assert.match(text, /^2 bricks run at 10.0.0.1\./m);
  assert.match(text, /https:\/\/10.0.0.1:3280\//);
  assert.doesNotMatch(text, /endisk-recovery-/);
  assert.equal(await a.sh("grep -rlf /srv/disk1/cluster.secret /srv || true"), "");
  token = /endisk1-\S+/.exec(text)![0];
  const boots = async () => (await statusAt(a))!.bricks.map(({ uuid, boot }) => [uuid, boot]);
  const before = await boots();
  assert.match(await succeeds(a, "/srv/disk1 /srv/disk-2"), /holds brick 2, which stays/);
  assert.deepEqual(await boots(), before);
});

test("a brick starts neither as root nor without its disk, and says what to do", async () => {
  const asRoot = await a.run("endisk", ["brick", "--data", "/srv/disk1/"]);
  assert.match(asRoot.stderr, /systemctl start endisk-brick@srv-disk1.service/);
  await witness.sh("mkdir /srv/gone; systemctl enable endisk-brick@srv-gone");
  for (const line of ["status", "brick --data /srv/gone", "setup /srv/gone"]) {
    const { stderr } = await witness.run("endisk", line.split(" "));
    assert.match(stderr, /now has none: mount its disk.*endisk setup \/srv\/gone --join/);
  }
  await witness.sh("systemctl disable endisk-brick@srv-gone");
});

test("a wrong token and blocked ports are named, and use nothing up", async () => {
  const line = "/srv/disk1 --join 10.0.0.1";
  const once = await a.sh("endisk join-token");
  await refused([b, line, "secret"], exitCode.usage, /no join token/);
  const wrong = `${once.slice(0, -8)}00000000`;
  await refused([b, line, wrong], exitCode.refused, /does not take this token/);
  for (const [rule, why] of [
    ["sport 3320", /10.0.0.1 cannot connect to 10.0.0.2:3320:/],
    ["dport 3321", /this machine cannot connect to 10.0.0.1:3321:/],
  ] as const) {
    await lab.prepare(`ip -n b rule add ipproto tcp ${rule} blackhole`);
    await refused([b, line, once], exitCode.unavailable, why);
    await lab.prepare(`ip -n b rule delete ipproto tcp ${rule} blackhole`);
  }
  assert.match(await succeeds(b, line, once), /3 bricks on 2 machines/);
  await refused([witness, "--witness --join 10.0.0.1", once], exitCode.refused, /used already/);
});

test("a machine adds a disk without a token, but not a brick of another cluster", async () => {
  const addresses = "--listen 10.0.0.2:4000 --portal 10.0.0.2:4001 --api 10.0.0.2:4002";
  await b.sh(`endisk init --data /srv/disk2 ${addresses}`);
  await refused([b, "/srv/disk2"], exitCode.conflict, /holds brick 1 of another cluster/);
  await witness.sh(
    `mkdir /srv/other; endisk init --data /srv/other ${addresses.replaceAll(".2:", ".3:")}`,
  );
  await refused([witness, "/srv/other --join 10.0.0.1"], exitCode.conflict, /than 10.0.0.1:3280/);
  await b.sh("rm -r /srv/disk2/*; ln -s /etc/hostname /srv/disk2/brick.pid");
  await refused([b, "/srv/disk2"], exitCode.conflict, /brick.pid was not left by an earlier setup/);
  await b.sh("rm /srv/disk2/brick.pid; chown endisk: /srv/disk2");
  assert.match(await succeeds(b, "/srv/disk2", ""), /4 bricks on 2 machines/);
});

test("a witness votes, and has no portal", async () => {
  await refused([b, "--witness --join 10.0.0.1"], exitCode.usage, /needs a machine of its own/);
  assert.match(await succeeds(witness, "--witness --join 10.0.0.2"), /The witness runs/);
  assert.doesNotMatch(await witness.sh("ss -Hltn"), /:3260/);
  await a.sh("endisk volume create db --size 1GiB; endisk volume allow db --no-auth");
  assert.ok(await diskIo(a, "write -P 1 0 8M"));
  await untilCanStop(a, 1);
  assert.match(await a.sh("endisk brick list"), /up, witness/);
});

test("a reinstalled machine gets its keys back by the recovery key of another", async () => {
  await untilCanStop(a, 3);
  await b.sh("systemctl disable --now endisk-brick@srv-disk1 endisk-brick@srv-disk2");
  await b.sh("rm -r /var/lib/endisk-keys");
  const folders = "/srv/disk1 /srv/disk2";
  await refused([b, folders, ""], exitCode.usage, /this machine lacks the keys of \/srv\/disk1/);
  await succeeds(b, folders, await a.sh("endisk secret recovery-key"));
  await b.sh("runuser -u endisk -- endisk brick list --data /srv/disk2");
  assert.equal(await b.sh("stat -c %U /var/lib/endisk-keys/*/* | sort -u"), "endisk");
});

test("either machine may die", async () => {
  let pattern = 1;
  for (const [dying, brick, other] of [
    [a, 1, b],
    [b, 3, a],
  ] as const) {
    await untilCanStop(witness, brick);
    await dying.cutPower();
    assert.ok(await diskIo(other, `read -P ${pattern} 0 8M`));
    assert.ok(await diskIo(other, `write -P ${++pattern} 0 8M`));
    const ready = () => other.run("curl", ["-f", `http://${other.address}:3280/ready`]);
    await until("the cluster is not ready", async () => (await ready()).exit === 22);
    await dying.start();
    await until("the cluster is ready", async () => (await ready()).exit === 0);
  }
});

test("if a dies, b writes, b dies and a returns, the volume waits and status says why", async () => {
  await untilCanStop(witness, 1);
  await a.cutPower();
  assert.ok(await diskIo(b, "write -P 9 0 8M"));
  await b.cutPower();
  await a.start();
  await until("status names b", async () => {
    const { health } = (await statusAt(a)) ?? {};
    return health?.state === "critical" && /^Bricks 3, 4 on b are down/.test(health.headline);
  });
  const { stdout } = await a.run("endisk", ["status"]);
  assert.match(stdout.replace(/\s+/g, " "), /no complete replica is running.*has missed writes/);
  assert.doesNotMatch(stdout, /Your data is safe/);
  assert.equal(await diskIo(a, "read -P 9 0 8M", 10_000), false);
  await b.start();
  await until("the volume is read", () => diskIo(a, "read -P 9 0 8M"));
});
