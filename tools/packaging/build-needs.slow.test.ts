import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ownArchitecture } from "./program-tree.ts";

const other = ownArchitecture === "amd64" ? "arm64" : "amd64";
const builds = [
  { args: ["main.ts"], needs: / git dpkg .*g\+\+ /, isCross: false },
  { args: ["main.ts", "--arch", other], needs: / git dpkg /, isCross: true },
  { args: ["image-main.ts"], needs: / git buildah .*mmdebstrap g\+\+ /, isCross: false },
];

for (const { args, needs, isCross } of builds) {
  test(`${args.join(" ")} names all that is missing in one line, and makes nothing`, (t) => {
    const empty = mkdtempSync(join(tmpdir(), "endisk-needs-"));
    t.after(() => rmSync(empty, { recursive: true }));
    const { status, stderr } = spawnSync(process.execPath, [...args, "--out", join(empty, "out")], {
      cwd: import.meta.dirname,
      env: { PATH: empty, XDG_CACHE_HOME: empty },
      encoding: "utf8",
    });
    assert.equal(status, 1);
    assert.match(stderr, /^this build needs .*; run: apt install .*\n$/);
    assert.match(stderr, needs);
    assert.equal(stderr.includes("linux-gnu"), isCross);
    assert.deepEqual(readdirSync(empty), []);
  });
}
