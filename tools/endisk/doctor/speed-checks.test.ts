import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { findingsText } from "./findings.ts";
import { linkFacts } from "./links-io.ts";
import { judgeFlush, judgeLinks } from "./speed-checks.ts";

function linksText(speeds: Record<string, number | null>): string {
  const links = Object.entries(speeds).map(([device, megabits]) => ({ device, megabits }));
  return findingsText(judgeLinks(links));
}

test("a link's speed bounds large writes, and one below 1 Gbit/s is a warning", () => {
  const usual = /^ok .* eth0 runs at 1 Gbit\/s: .* at most 117 MB\/s of large writes$/;
  assert.match(linksText({ eth0: 1000, docker0: null }), usual);
  assert.match(linksText({ eth0: 2500 }), /^ok .* 2\.5 Gbit\/s: .* 294 MB\/s/);
  assert.match(linksText({ eth0: 100 }), /^warning .* 100 Mbit\/s: .* 11 MB\/s.*\n.* ethtool eth0/);
});

test("a link that tells no speed is called unknown", () => {
  for (const text of [linksText({ eth0: null }), linksText({})]) {
    assert.match(text, /^ok .* speed is unknown; each Gbit\/s carries/);
  }
});

test("a flush bounds lone small writes, unless it is too fast to matter", () => {
  const text = (ms: number) => findingsText([judgeFlush("/srv/disk1", ms)]);
  assert.match(text(2), /^ok .* \/srv\/disk1 takes 2\.0 ms: .* at most 500 lone small writes/);
  assert.match(text(8.3), /^ok .* at most 120 lone/);
  assert.match(text(80), /^warning .* 80\.0 ms/);
  assert.match(text(0.03), /^ok .* 0\.03 ms: network and processor limit/);
});

test("a bridge or a bond has the speed of one adapter, and virtual devices have none", () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "endisk-links-"));
  const add = (path: string, speed: number, isAdapter = false) => {
    mkdirSync(join(folder.path, path, isAdapter ? "device" : ""), { recursive: true });
    writeFileSync(join(folder.path, path, "speed"), `${speed}\n`);
  };
  add("vmbr0", 10_000);
  add("vmbr0/lower_tap100i0", 10_000);
  add("vmbr0/lower_bond0", 2000);
  add("vmbr0/lower_bond0/lower_eno1", 1000, true);
  add("vmbr0/lower_bond0/lower_eno2", 1000, true);
  add("veth0", 10_000);
  add("virtio0", -1, true);
  const speeds = ["vmbr0", "veth0", "virtio0", "gone"].map((it) => linkFacts(it, folder.path));
  assert.deepEqual(
    speeds.map(({ megabits }) => megabits),
    [1000, null, null, null],
  );
});
