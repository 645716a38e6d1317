import assert from "node:assert/strict";
import { test } from "node:test";
import { hostSystems } from "../frame/page-context.ts";
import { type Attachment, stepsFor } from "./attach-steps.ts";

const attachment: Attachment = {
  volume: "projects",
  target: "iqn.2026-11.endisk:projects",
  portal: "10.0.0.1:3260",
  wwn: "0x602454e6f70b4c2a5d3e8f901a2b3c4d",
  proof: { user: "web1", secret: "qhXU4gFc4SFV28IE" },
  host: "iqn.1993-08.org.debian:01:4f2a",
};

const textFor = (system: (typeof hostSystems)[number], given = attachment) =>
  stepsFor[system](given)
    .map(({ code }) => code)
    .join("\n");

test("the attach commands for each OS contain the portal, the CHAP user and its secret", () => {
  for (const system of hostSystems) {
    const text = textFor(system);
    for (const part of ["10.0.0.1", "web1", "qhXU4gFc4SFV28IE"])
      assert.ok(text.includes(part), system);
  }
});

test("the commands have no CHAP settings if the host has no credentials", () => {
  for (const system of hostSystems) {
    assert.doesNotMatch(
      textFor(system, { ...attachment, proof: undefined }),
      /chap_|password|secret/i,
    );
  }
});

test("an IPv6 portal has brackets for Linux, and none for Windows", () => {
  const given = { ...attachment, portal: "[fd00::1]:3260" };
  assert.match(textFor("Linux", given), /sendtargets -p \[fd00::1\]:3260\n/);
  assert.match(
    textFor("Windows", given),
    /-TargetPortalAddress fd00::1 -TargetPortalPortNumber 3260/,
  );
});

test("a quote in the CHAP user is escaped for PowerShell and for the shell", () => {
  const given = { ...attachment, proof: { user: "a'b", secret: "x" } };
  assert.match(textFor("Windows", given), /ChapUsername = 'a''b'/);
  assert.match(textFor("QEMU", given), /LIBISCSI_CHAP_USERNAME='a'\\''b'/);
});
