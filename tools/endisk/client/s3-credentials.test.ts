import assert from "node:assert/strict";
import { test } from "node:test";
import { credentialsIn } from "./s3-credentials.ts";

const expected = { accessKeyId: "AKIA2", secretAccessKey: "x/y+z=" };

test("S3 credentials are read from two plain lines or from an AWS credentials file", () => {
  const texts = [
    "AKIA2\nx/y+z=\n",
    "# for END\r\n\r\nAKIA2\r\nx/y+z=",
    "[default]\naws_access_key_id = AKIA2\naws_secret_access_key=x/y+z=\n",
    "[work]\naws_access_key_id = no\naws_secret_access_key = no\n\n[default]\nregion = eu-1\naws_access_key_id = AKIA2\naws_secret_access_key = x/y+z=\n[more]\naws_access_key_id = no",
    "[backup]\naws_access_key_id = AKIA2\naws_secret_access_key = x/y+z=\n[more]\naws_access_key_id = no",
  ];
  for (const text of texts) assert.deepEqual(credentialsIn(text), expected, text);
});

test("a session token follows the secret, also from the variables of a shell", () => {
  const texts = [
    "[default]\naws_access_key_id = AKIA2\naws_secret_access_key = x/y+z=\naws_session_token = Fw/o==",
    'export AWS_ACCESS_KEY_ID=AKIA2\nexport AWS_SECRET_ACCESS_KEY="x/y+z="\nAWS_SESSION_TOKEN=Fw/o==',
    "\ufeffaws_access_key_id=AKIA2\r\naws_secret_access_key=x/y+z=\r\naws_security_token=Fw/o==",
  ];
  const temporary = { ...expected, secretAccessKey: "x/y+z=\nFw/o==" };
  for (const text of texts) assert.deepEqual(credentialsIn(text), temporary, text);
});

test("a session token that cannot be read is not dropped", () => {
  const key = "aws_access_key_id = AKIA2\naws_secret_access_key = x/y+z=\n";
  for (const line of ["aws_session_token: Fw/o==", "aws_session_token = Fw /o=="]) {
    assert.equal(credentialsIn(key + line), null, line);
  }
  assert.deepEqual(credentialsIn(`${key}aws_session_token =`), expected);
});

test("two lines with other names are not taken for the key and its secret", () => {
  for (const text of ["access_key=AKIA2\nsecret_key=x", "aws_access_key_id=AKIA2\nregion=eu-1"]) {
    assert.equal(credentialsIn(text), null, text);
  }
});

test("a credentials file in any other format is rejected", () => {
  const texts = ["", "AKIA2", "AKIA2 x/y+z=", "a\nb\nc", "[default]\naws_access_key_id = AKIA2\n"];
  for (const text of texts) assert.equal(credentialsIn(text), null, text);
});
