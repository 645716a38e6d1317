import assert from "node:assert/strict";
import { test } from "node:test";
import { isCommonPassword } from "./common-passwords.ts";

test("popular words, runs, years and repetitions make a common password", () => {
  const common = `aaaaaaaaaa 1234567890 0987654321 qwertyuiop 1q2w3e4r5t 1qaz2wsx3edc password123
    P@ssw0rd2026! Password1! iloveyou12 administrator abcabcabcabc 1212121212 qwerty123456
    passwordpassword Summer2026! endisk-admin basketball 123456789a changeme123`.split(/\s+/);
  assert.deepEqual(
    common.filter((password) => !isCommonPassword(password)),
    [],
  );
});

test("phrases and random characters do not", () => {
  const good = ["correct horse", "a long password", "k8#vTq2!mz", "5830172946", "größere Äpfel"];
  assert.deepEqual(good.filter(isCommonPassword), []);
});
