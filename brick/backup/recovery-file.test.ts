import assert from "node:assert/strict";
import { test } from "node:test";
import { parseRecoveryFile, recoveryFileText, recoveryKeyIn } from "./recovery-file.ts";

const folder = {
  address: "/srv/my backup",
  endpoint: "",
  region: "",
  accessKeyId: "",
  secretAccessKey: "",
  ca: "",
  identity: `AGE-SECRET-KEY-1${"P".repeat(58)}`,
  isEncrypted: true,
};
const scriptHash = "5c".repeat(32);
const bucket = {
  address: "s3://backup/end",
  endpoint: "https://s3.example.org",
  region: "eu-1",
  accessKeyId: "AKIA2",
  secretAccessKey: "x/y+z: 1=",
  ca: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----",
  identity: `AGE-SECRET-KEY-1${"Q".repeat(58)}`,
  isEncrypted: true,
};

const servers = {
  ...folder,
  address: "servers:offsite",
  secretAccessKey:
    "code 1+1\nendisk-backup://a:b@h:1/x?size=1#00\nendisk-backup://c:d@h:2/y?size=1#00",
  identity: bucket.identity,
};

test("a recovery file round-trips, even with CRLF line endings and indentation added", () => {
  const temporary = { ...bucket, secretAccessKey: "x/y+z=\nFw/o==" };
  assert.match(recoveryFileText("offsite", temporary, ""), /^Session token: +Fw\/o==$/m);
  for (const access of [folder, bucket, temporary, servers]) {
    const recoveryFile = recoveryFileText("offsite", access, scriptHash);
    assert.deepEqual(parseRecoveryFile(recoveryFile), access);
    assert.deepEqual(parseRecoveryFile(recoveryFile.replaceAll("\n", "\r\n  ")), access);
  }
  assert.ok(!recoveryFileText("offsite", folder, scriptHash).includes("Secret access key"));
});

test("a recovery file keeps its key if a mail program has moved that to the next line", () => {
  const wrapped = recoveryFileText("offsite", bucket, scriptHash).replace(/ +(?=AGE-)/, "\n");
  assert.deepEqual(parseRecoveryFile(wrapped), bucket);
});

test("other text is not mistaken for a recovery file", () => {
  assert.equal(parseRecoveryFile(bucket.identity), null);
  assert.equal(parseRecoveryFile(""), null);
  assert.equal(recoveryKeyIn("AGE-SECRET-KEY-1"), null);
});

test("the key is found in a recovery file, and in a file with only the key", () => {
  for (const text of [
    recoveryFileText("offsite", bucket, scriptHash),
    `${bucket.identity.toLowerCase()}\n`,
  ]) {
    assert.equal(recoveryKeyIn(text), bucket.identity);
  }
});

test("a recovery file may be retyped, quoted, or wrapped by a mail program", () => {
  const clean = recoveryFileText("offsite", bucket, scriptHash);
  for (const text of [
    clean.replaceAll(/^[\w ]+:(?= )/gm, (label) => label.toUpperCase()),
    clean.replaceAll(/^([\w ]+: +)(.+)/gm, '$1"$2"'),
    clean.replace(/AGE-SECRET-KEY-1.{30}/, "\n$&\n"),
  ]) {
    assert.deepEqual(parseRecoveryFile(text), parseRecoveryFile(clean));
  }
});
