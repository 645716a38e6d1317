import assert from "node:assert/strict";
import { test } from "node:test";
import { readCard, recoveryCard, recoveryKeyIn } from "./recovery-file.ts";

const folder = {
  address: "/srv/my backup",
  endpoint: "",
  region: "",
  accessKeyId: "",
  secretAccessKey: "",
  identity: "",
};
const bucket = {
  address: "s3://backup/end",
  endpoint: "https://s3.example.org",
  region: "eu-1",
  accessKeyId: "AKIA2",
  secretAccessKey: "x/y+z: 1=",
  identity: `AGE-SECRET-KEY-1${"Q".repeat(58)}`,
};

const rooms = {
  ...folder,
  address: "rooms:friends",
  secretAccessKey: "code 1+1\nroom://a:b@h:1/x?size=1#00\nroom://c:d@h:2/y?size=1#00",
  identity: bucket.identity,
};

test("endisk reads a card as it was written, also with other line ends and indented", () => {
  for (const access of [folder, bucket, rooms]) {
    const card = recoveryCard("offsite", access);
    assert.deepEqual(readCard(card), access);
    assert.deepEqual(readCard(card.replaceAll("\n", "\r\n  ")), access);
  }
  assert.ok(!recoveryCard("offsite", folder).includes("Secret access key"));
});

test("a text that is no card is not taken for one", () => {
  assert.equal(readCard(bucket.identity), null);
  assert.equal(readCard(""), null);
  assert.equal(recoveryKeyIn("AGE-SECRET-KEY-1"), null);
});

test("the key is found on a card, and in a file that has nothing else", () => {
  for (const text of [recoveryCard("offsite", bucket), `${bucket.identity.toLowerCase()}\n`]) {
    assert.equal(recoveryKeyIn(text), bucket.identity);
  }
});
