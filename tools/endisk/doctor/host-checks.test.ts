import assert from "node:assert/strict";
import { test } from "node:test";
import { findingsText } from "./findings.ts";
import { type HostFacts, judgeHost, type VolumeFacts } from "./host-checks.ts";

const path = (portal: string, answer = "open", isLoggedIn = answer === "open") => {
  return { portal, answer, isLoggedIn };
};

/** The findings other than "ok" of a host with one volume, as one line. */
function faults(host: Partial<HostFacts>, volume: Partial<VolumeFacts> = {}): string {
  const paths = [path("10.0.0.1:3260"), path("10.0.0.2:3260")];
  const sound = {
    name: "db",
    attach: "endisk attach db",
    wwn: "6a",
    paths,
    hasMap: true,
    hasLvmInPartition: false,
  };
  const findings = judgeHost({
    faults: [],
    blacklists: [],
    isConfigured: true,
    runsGuests: false,
    volumes: [{ ...sound, blacklisted: undefined, ...volume }],
    ...host,
  });
  return findingsText(findings.filter(({ severity }) => severity !== "ok")).replace(/\s+/g, " ");
}

test("a host without its packages, modules, services or settings gets the cause alone", () => {
  assert.equal(faults({}), "");
  const found = [{ text: "why", remedy: "mend" }];
  const bare = { faults: found, isConfigured: false };
  assert.equal(faults(bare, { hasMap: false }), "error initiator why run: mend");
  assert.equal(faults({ blacklists: found, volumes: [] }), "warning multipath why run: mend");
  assert.match(faults({ isConfigured: false }), /^error multipath .* endisk attach db$/);
  assert.equal(faults({ isConfigured: false, volumes: [] }), "");
});

test("a lost path is a warning, and the last one an error", () => {
  const dead = path("10.0.0.2:3261", "timeout");
  assert.match(
    faults({}, { paths: [path("10.0.0.1:3260"), dead] }),
    /^warning .* TCP port 3261. .* removed, run here: endisk attach db$/,
  );
  const refused = path("10.0.0.1:3260", "open", false);
  assert.match(
    faults({}, { paths: [refused] }),
    /^error .* though it answers run: endisk attach db$/,
  );
});

test("a blacklist gets an exception only of a kind that lifts it", () => {
  const hidden = (blacklisted?: string) => faults({}, { hasMap: false, blacklisted });
  assert.match(hidden("sda: wwid 36a blacklisted"), /^error .*blacklist_exceptions .* wwid "36a"/);
  assert.match(hidden("sda: device node name blacklisted"), /^error .* run: grep /);
  assert.match(faults({}, { blacklisted: "sda: blacklisted" }), /^error .* will hide db when/);
  assert.match(hidden(), /^error .* no multipath device run: endisk attach db$/);
});

test("LVM inside a partition is a warning only on a machine that runs guests", () => {
  assert.equal(faults({}, { hasLvmInPartition: true }), "");
  assert.match(
    faults({ runsGuests: true }, { hasLvmInPartition: true }),
    /^warning LVM .* endisk attach db --guest/,
  );
});
