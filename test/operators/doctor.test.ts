import assert from "node:assert/strict";
import { after, test } from "node:test";
import { releaseVersion } from "../../brick/build-version.ts";
import { decodeKeyFile, keyFileName } from "../../brick/crypt/key-file.ts";
import type { Finding } from "../../tools/endisk/doctor/findings.ts";
import { Lab, type Machine } from "./machines-io.ts";
import { buildPackage } from "./packages-io.ts";

/** `endisk doctor` and `endisk report` on real machines. Each test builds on those before it. */

const lab = await Lab.open();
after(() => lab.close());
const options = { disks: ["/srv/disk1"], packages: ["iputils-ping", "openssl"] };
const deb = await buildPackage(lab.folder);
const a = await lab.addMachine("a", options);
const b = await lab.addMachine("b", options);
await Promise.all([a.install(deb), b.install(deb)]);

const unit = "endisk-brick@srv-disk1.service";
const until = (machine: Machine, condition: string) =>
  machine.sh(`until ${condition}; do sleep 0.2; done`, { timeoutMs: 120_000 });

/** The errors that doctor finds. Its exit code has to agree. */
async function errorsOn(machine: Machine, ...args: string[]): Promise<Finding[]> {
  const { exit, stdout } = await machine.run("endisk", ["doctor", "--json", ...args]);
  const findings: Finding[] = JSON.parse(stdout).findings;
  const errors = findings.filter(({ severity }) => severity === "error");
  assert.equal(exit, errors.length === 0 ? 0 : 8);
  return errors;
}

async function errorOn(machine: Machine, pattern: RegExp, ...args: string[]): Promise<string> {
  const errors = await errorsOn(machine, ...args);
  return (
    errors.find(({ text }) => pattern.test(text))?.remedy ?? assert.fail(JSON.stringify(errors))
  );
}

test("doctor accepts an empty disk and leaves it so, and finds one that is not mounted", async () => {
  const before = await a.sh("ls -A /srv/disk1");
  assert.deepEqual(await errorsOn(a, "/srv/disk1", "/srv/disk1/new"), []);
  assert.equal(await a.sh("ls -A /srv/disk1"), before);
  await a.sh("mkdir /srv/disk2 /srv/disk1/2; ln -s /srv/disk2 /data");
  await a.sh("echo /srv/disk1/2 /srv/disk2/ none bind,noauto 0 0 >>/etc/fstab");
  await a.sh(await errorOn(a, /is not mounted/, "/data/brick"));
  assert.deepEqual(await errorsOn(a, "/data/brick"), []);
  assert.match(await a.sh("endisk doctor /srv/disk1 /data"), /^warning +disks .* share loop\d+:/m);
  await a.sh("umount /srv/disk2; rmdir /srv/disk1/2");
  await errorOn(a, /lies on tmpfs/, "/run/brick");
  assert.match(await errorOn(a, /lacks/, "--host"), /^apt install open-iscsi multipath-tools$/);
});

test("doctor finds a stopped brick, a blocked port and a path with a smaller MTU", async () => {
  const [input] = /endisk1-\S+/.exec(await a.sh("endisk setup /srv/disk1"))!;
  await b.sh("endisk setup /srv/disk1 --join 10.0.0.1", { input });
  assert.match(await a.sh("endisk doctor"), /brick 2 answers at 3 ports, and packets of 1500/);

  await b.sh(`systemctl stop ${unit}`);
  await b.sh(await errorOn(b, /brick 2 in \/srv\/disk1 does not run/));
  await until(b, "endisk status --check");
  assert.deepEqual(await errorsOn(b), []);

  await b.sh("nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }'");
  await b.sh("nft add rule inet t c tcp dport 3280 drop");
  assert.match(await errorOn(a, /API 10\.0\.0\.2:3280 \(timeout\)$/), /allow 3280\/tcp/);
  await b.sh("nft flush ruleset");

  await a.sh("ip link set eth0 mtu 9000");
  await a.sh(await errorOn(a, /packets of 9000 bytes/));
  assert.deepEqual(await errorsOn(a), []);
});

/** Makes the cluster use a secret of every kind. Returns them by kind, as text or as bytes. */
async function plantSecrets(): Promise<Record<string, string | Buffer>> {
  const given = {
    chap: "Zq7-chap-secret",
    mutualChap: "Zq7-mutual-chap",
    discoveryChap: "Zq7-discovery-16",
    password: "Zq7 correct horse staple",
    wrongPassword: "Zq7 mistyped password",
    s3Id: "ZQ7ACCESSKEYID",
    s3Secret: "Zq7/secret+access/key",
    webhook: "Zq7-webhook-path",
    heartbeat: "Zq7-heartbeat-query",
    mail: "Zq7-mail-password",
  };
  await a.sh(
    `
    umask 077; cd /root
    ${Object.entries(given)
      .map(([name, text]) => `echo '${text}' >${name}`)
      .join("\n")}
    endisk volume create db --size 1GiB --encrypt
    endisk host add iqn.2026-11.test:a --secret-file chap --mutual-user m --mutual-secret-file mutualChap
    endisk discovery chap set --chap-user d --secret-file discoveryChap
    echo http://10.0.0.2:1/$(cat webhook) | endisk notify add hook --webhook-file -
    echo "http://10.0.0.2:1/?key=$(cat heartbeat)" | endisk notify add alive --heartbeat-file -
    endisk notify add mail --smtp 10.0.0.2:2 --to ops@example.org --password-file mail
    for name in hook alive mail; do ! endisk notify test $name; done
    systemd-run --unit endisk-backup-server endisk backup-server open lab --size 1GiB \
      --data /root/server --listen 10.0.0.1:3290
    until [ -s server/access-token.txt ]; do sleep 0.2; done
    endisk repository create lab --access-tokens server/access-token.txt --code 1+0 \
      --recovery-file recovery </dev/null
    cat s3Id s3Secret >s3
    ! endisk repository create s3 --at s3://end/x --endpoint http://10.0.0.2:3280 --credentials-file s3
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out chain \
      -subj /CN=a -addext subjectAltName=IP:10.0.0.1 2>/dev/null
    endisk certificate set --chain chain --key key`,
    { timeoutMs: 300_000 },
  );
  const json = async (command: string) => JSON.parse(await a.sh(`endisk ${command} --json`));
  const link: string = (await json("login")).links[0];
  const code = link.split("#")[1]!;
  const post = (path: string, input: object) =>
    a.sh(`curl -ksi -H content-type:application/json -d @- https://10.0.0.1:3280/v1/${path}`, {
      input: JSON.stringify(input),
    });
  const welcome = await post("session/first", { code, name: "ada", password: given.password });
  await post("session", { name: "ada", password: given.wrongPassword });

  const file = async (path: string) => Buffer.from(await a.sh(`base64 ${path}`), "base64");
  const masterKey = Buffer.from(
    await a.sh("cat $(dirname $(readlink /srv/disk1/cluster.secret))/master.key"),
    "hex",
  );
  const owner = { clusterId: (await json("status")).clusterId, domain: 1 };
  const volumeKey = decodeKeyFile(
    masterKey,
    owner,
    await file(`/srv/disk1/store/keys/${keyFileName(1)}`),
  );
  assert.ok(volumeKey.ok);
  const tlsKey = await a.sh("cat /root/key");
  const siteToken = /endisk-site1\S+/.exec(await a.sh("endisk site token --out -"))![0];
  return {
    ...given,
    clusterSecret: Buffer.from(await a.sh("cat /srv/disk1/cluster.secret"), "hex"),
    masterKey,
    volumeKey: volumeKey.key,
    apiToken: (await json("api-token add ci")).token,
    joinToken: (await json("join-token")).token,
    attachToken: (await json("volume attach-token db")).token,
    siteToken,
    loginLink: link,
    session: /^set-cookie: [^;]+/im.exec(welcome)![0],
    sessionKey: /^endisk-session-key: \S+/im.exec(welcome)![0],
    clusterRecoveryKey: await a.sh("endisk secret recovery-key"),
    recoveryKey: /AGE-SECRET-KEY-1\w+/.exec(await a.sh("cat /root/recovery"))![0],
    accessToken: await a.sh("grep ^endisk-backup: /root/server/access-token.txt"),
    tlsKey,
  };
}

/** What would give a secret away: its secret part, as it is and in hex and base64. */
function tracesOf(secret: string | Buffer): Buffer[] {
  const parts = [
    /(?<=:)\w+(?=@)/,
    /(?<=#).+/,
    /(?<=^set-cookie: .*=|session-key: ).+/i,
    /(?<=KEY-----\n.{64}\n).{40}/,
    /[0-9a-f]{64}$/,
    /.+/,
  ];
  const bytes =
    typeof secret === "string"
      ? Buffer.from(parts.map((part) => part.exec(secret)?.[0]).find(Boolean)!)
      : secret;
  // Base64 depends on where in a longer text the secret begins.
  const shifted = [0, 1, 2].map((skip) => bytes.subarray(skip));
  const base64 = shifted.flatMap((rest) =>
    (["base64", "base64url"] as const).map((kind) => rest.toString(kind).slice(0, -4)),
  );
  const hex = bytes.toString("hex");
  return [bytes, ...[hex, hex.toUpperCase(), ...base64].map((text) => Buffer.from(text))];
}

/** Writes a report and unpacks it into /root/NAME. Returns the names and contents of its files. */
async function report(name: string): Promise<Buffer> {
  await a.sh(`cd /root; umask 0; endisk report ${name}.tgz`, { timeoutMs: 120_000 });
  assert.equal(await a.sh(`stat -c %a /root/${name}.tgz`), "600");
  await a.sh(
    `mkdir /root/${name}; tar -xf /root/${name}.tgz -C /root/${name} --strip-components 1`,
  );
  return Buffer.from(await a.sh(`zcat /root/${name}.tgz | base64`), "base64");
}

let secrets: Record<string, string | Buffer> = {};
const leakedIn = (content: Buffer) =>
  Object.keys(secrets).filter((kind) =>
    tracesOf(secrets[kind]!).some((trace) => content.includes(trace)),
  );

test("doctor finds a wrong key or value in endisk.conf while the brick still runs", async () => {
  for (const line of ["memroy = 1GiB", "memory = plenty"]) {
    await b.sh(`sed -i '1i ${line}' /etc/endisk/endisk.conf`);
    await errorOn(b, /cannot start: .*(memroy|plenty)/);
    await b.sh("sed -i 1d /etc/endisk/endisk.conf");
  }
});

test("a report has all its parts, and none of the secrets that the cluster uses", async () => {
  await a.sh(
    `echo 'site-listen = 10.0.0.1:3340' >>/etc/endisk/endisk.conf; systemctl restart ${unit}`,
  );
  await until(a, "endisk status --check");
  secrets = await plantSecrets();
  assert.deepEqual(leakedIn(await report("whole")), []);
  const expected = {
    "versions.json": `"endisk": "${releaseVersion}`,
    "doctor.txt": "brick 1 in /srv/disk1 runs",
    "logs/endisk.log": "brick 1 (boot 1)",
    "cluster/status.json": '"encrypted": true',
    "cluster/events.json": "volume_created",
    "cluster/repositories.json": '"name": "lab"',
    "bricks/10.0.0.2_3280-metrics.txt": "endisk_bricks_failed",
    "machine/inventory.json": '"distro": "Debian',
    "machine/endisk.conf": "site-listen",
    "machine/unit-files.txt": "ExecStart=",
    "machine/folder-1.json": '"clusterId"',
  };
  for (const [name, text] of Object.entries(expected)) {
    await a.sh(`grep -qF '${text}' /root/whole/${name}`);
  }
  await a.sh("for file in /root/whole/*/*.json; do head -c1 $file | grep -q '{'; done");
  assert.equal((await a.run("endisk", ["report", "/root/whole.tgz"])).exit, 5);
});

test("with the cluster down, a report has the logs, less the secrets that a script put there", async () => {
  assert.ok(Object.keys(secrets).length > 0);
  await Promise.all([a, b].map((machine) => machine.sh(`systemctl stop ${unit}`)));
  const lines = Object.entries(secrets).map(([kind, secret]) => {
    if (typeof secret !== "string") return secret.toString("hex");
    if (kind === "webhook" || kind === "heartbeat") return `https://example.org/${secret}`;
    // What a person has chosen has no form, so only its setting gives it away.
    return /^zq7/i.test(secret) ? `node.session.auth.password = ${secret}` : secret;
  });
  await a.sh("cat >/root/lines", { input: `${lines.join("\n")}\nthe last line\n` });
  await a.sh("systemd-run --unit endisk-script sh -c 'cat /root/lines; sleep 600'");
  await until(a, "journalctl -u endisk-script -o cat | grep -q '^the last line'");
  const journal = Buffer.from(await a.sh("journalctl -u endisk-script"));
  assert.deepEqual(leakedIn(journal), Object.keys(secrets));

  assert.deepEqual(leakedIn(await report("down")), []);
  await a.sh(`cd /root/down; grep -q 'the last line' logs/endisk.log
    grep -q 'does not run' doctor.txt; grep -q ^cluster/status.json missing.txt`);
});
