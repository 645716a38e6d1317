import assert from "node:assert/strict";
import { after, test } from "node:test";
import { buildVersion } from "../../brick/build-version-io.ts";
import { MiB } from "../../brick/sizes.ts";
import { Lab } from "./machines-io.ts";
import { buildPackage } from "./packages-io.ts";

/** The life of the Debian package on one machine. Each test goes on where the last one ended. */

const lab = await Lab.open();
after(() => lab.close());
const [a, deb] = await Promise.all([
  lab.addMachine("a", { disks: ["/srv/disk1"] }),
  buildPackage(lab.folder),
]);

const unit = "endisk-brick@srv-disk1.service";
const property = (name: string) => a.sh(`systemctl show --value -p ${name} ${unit}`);
const until = (condition: string) => a.sh(`until ${condition}; do sleep 0.2; done`);
const untilServing = () => until(`systemctl show -p StatusText ${unit} | grep -q serves`);

test("the package installs on a bare machine, starts nothing, and knows its commit", async () => {
  await a.install(deb);
  assert.equal(await a.sh("endisk --version"), buildVersion);
  assert.equal(await a.sh("systemctl list-units --no-legend 'endisk-brick@*'"), "");
});

test("systemd accepts the unit, and rates it as well confined", async () => {
  assert.equal(await a.sh(`systemd-analyze verify --man=no ${unit} 2>&1`), "");
  await a.sh(`systemd-analyze security --threshold=20 ${unit}`);
});

test("a brick that cannot start says why as an error, and is not restarted", async () => {
  await a.sh("chown endisk: /srv/disk1");
  assert.notEqual((await a.run("systemctl", ["start", unit])).exit, 0);
  await until(`journalctl -p err -t endisk | grep -q 'endisk: .*/srv/disk1'`);
  assert.equal(await property("ActiveState"), "failed");
});

test("a brick runs as its own user, and is ready when its listeners are open", async () => {
  const addresses = "--listen 10.0.0.1:3320 --portal 10.0.0.1:3260 --api 127.0.0.1:3280";
  await a.sh(`runuser -u endisk -- endisk init --data /srv/disk1 ${addresses}`);
  const listeners = await a.sh(`systemctl enable --now ${unit}; ss -Hltn`);
  for (const port of [3320, 3260, 3280]) assert.match(listeners, new RegExp(`:${port} `));
  assert.equal(await a.sh(`ps -o user= ${await property("MainPID")}`), "endisk");
  await untilServing();
  await a.sh("endisk volume create db --size 1GiB --copies 1");
  assert.match(await a.sh("journalctl -t endisk -p info..info -o cat"), /^brick 1 \(boot 1\)/m);
});

test("the installed brick serves the dashboard", async () => {
  const page = await a.sh("curl -fsS --compressed http://127.0.0.1:3280/");
  const script = /page\/\w+\/main\.ts/.exec(page)![0];
  assert.match(await a.sh(`curl -fsS --compressed http://127.0.0.1:3280/${script}`), /preact/);
});

test("a brick starts the timer for its disks, reports what that finds, and can load its mailer", async () => {
  await a.sh("systemctl is-active endisk-disk-health.timer; systemctl start endisk-disk-health");
  await until("curl -fsS http://127.0.0.1:3280/metrics | grep -q ^endisk_disk_checked_seconds");
  await a.sh("cd /usr/share/endisk; ls alerts.yml grafana.json");
  // The library is loaded before the connection is made.
  await a.sh("endisk notify add mail --smtp 127.0.0.1:25 --to ops@example.org");
  const { stderr } = await a.run("endisk", ["notify", "test", "mail"]);
  assert.match(stderr, /the connection was refused/);
  await a.sh("endisk notify remove mail");
});

test("a brick takes its options from endisk.conf, and refuses a wrong line", async () => {
  const configure = (text: string) => a.sh("cat >/etc/endisk/endisk.conf", { input: text });
  for (const [line, why] of [
    ["memroy = 360MiB", "endisk.conf, line 1: .memroy. is none of"],
    ["memory = plenty", "plenty.*see /etc/endisk/endisk.conf"],
  ] as const) {
    await configure(line);
    assert.notEqual((await a.run("systemctl", ["restart", unit])).exit, 0);
    await until(`journalctl -p err -t endisk | grep -q '${why}'`);
  }
  await configure("memory = 360MiB\n[/srv/disk1]\nmemory = 400MiB\n");
  await a.sh(`systemctl start ${unit}`);
  await untilServing();
  assert.equal(JSON.parse(await a.sh("endisk brick show 1 --json")).memoryBytesMax, 400 * MiB);
});

test("a backup folder needs only its owner, also if it is mounted while the brick runs", async () => {
  const pid = await property("MainPID");
  await a.sh("mkdir /srv/usb /mnt/nas; mount -t tmpfs -o mode=755 nas /mnt/nas");
  for (const [name, folder] of Object.entries({ usb: "/srv/usb", nas: "/mnt/nas" })) {
    const create = `endisk repository create ${name} --at ${folder} --brick 1 --no-encrypt`;
    await assert.rejects(a.sh(create), /permission denied/);
    await a.sh(`chown endisk: ${folder}; ${create}; test -s ${folder}/repository.json`);
  }
  assert.equal(await property("MainPID"), pid);
  await a.sh("install -d -o endisk /usr/backup");
  await assert.rejects(a.sh("endisk repository create usr --at /usr/backup"), /below \/usr/);
});

test("`endisk brick restart` has systemd start the brick again", async () => {
  const pid = await property("MainPID");
  assert.match(await a.sh("endisk brick restart --allow-pause"), /restarted brick 1/);
  assert.notEqual(await property("MainPID"), pid);
});

test("bash completes commands, and the man pages have subcommands, options and keys", async () => {
  const complete = `. /usr/share/bash-completion/completions/endisk
    COMP_LINE="endisk upg" COMP_POINT=10; _endisk; echo $COMPREPLY`;
  assert.equal((await a.run("bash", ["-c", complete])).stdout, "upgrade\n");
  const page = (path: string) => a.sh(`zcat /usr/share/man/${path}.gz | tr -d '\\\\'`);
  assert.match(await page("man1/endisk-volume.1"), /^.SH ENDISK VOLUME CREATE$.*--size/ms);
  assert.match(await page("man5/endisk.conf.5"), /peer-encryption = on\|off/);
});

test("the watchdog leaves a running brick alone, and replaces a frozen one", async () => {
  const dropIn = `/run/systemd/system/${unit}.d`;
  await a.sh(`mkdir ${dropIn}; printf '[Service]\nWatchdogSec=6\n' >${dropIn}/watchdog.conf`);
  await a.sh(`systemctl daemon-reload; systemctl restart ${unit}; sleep 8`);
  assert.equal(await property("NRestarts"), "0");
  await a.sh(`kill -STOP ${await property("MainPID")}`);
  await until(`systemctl show -p NRestarts ${unit} | grep -q =1`);
  await untilServing();
});

test("the brick is back after a reboot, and after a power cut", async () => {
  await a.reboot();
  assert.match(await a.sh("journalctl -t endisk -o cat"), /brick 1 stops: SIGTERM/);
  await a.cutPower();
  await a.start();
  await untilServing();
  assert.match(await a.sh("endisk volume list"), /^db /m);
});

test("purging stops the brick and removes the program, but neither data nor keys", async () => {
  await a.sh("apt-get remove -y endisk");
  assert.equal((await a.run("pgrep", ["-u", "endisk"])).exit, 1);
  const listing =
    "find /srv/disk1 /var/lib/endisk-keys/*/master.key -printf '%p %s %u %T@\n' | sort";
  const before = await a.sh(listing);
  await a.sh("apt-get purge -y endisk");
  assert.equal(await a.sh(listing), before);
  assert.equal(await a.sh("find /usr /etc /var/cache -name '*endisk*'"), "");
  await a.install(deb);
  await a.sh(`systemctl enable --now ${unit}`);
  await untilServing();
  assert.match(await a.sh("endisk volume list"), /^db /m);
});
