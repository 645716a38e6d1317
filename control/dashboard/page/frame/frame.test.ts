import assert from "node:assert/strict";
import { test } from "node:test";
import { sampleCluster } from "../../testing/sample-cluster.ts";
import { targetsFor } from "./jump.ts";
import { navigation, placeOf, subjectPath, volumePath } from "./places.ts";

test("known URL paths are routed to their pages, and others to the not-found page", () => {
  const at = (path: string) => placeOf(path).at;
  for (const { path, places } of navigation) assert.equal(at(path), places[0]);
  assert.deepEqual(placeOf(volumePath("disk.0")), { at: "volume", volume: "disk.0" });
  assert.deepEqual(placeOf("/volumes/disk0/attach"), { at: "attach", volume: "disk0" });
  for (const path of ["/bricks/1", "/volumes/a/b", "/volumes/a/attach/b", "/x"]) {
    assert.equal(at(path), "unknown", path);
  }
});

test("a problem or event links to the page of its volume, or to the brick list", () => {
  assert.equal(subjectPath("volume disk0"), "/volumes/disk0");
  assert.equal(subjectPath("brick 3"), "/bricks");
  assert.equal(subjectPath("address map"), null);
});

test("the search matches all typed words, and lists prefix matches first", () => {
  const { live } = sampleCluster();
  const found = (wanted: string, mayChange = true) =>
    targetsFor(wanted, live, mayChange).map(({ text }) => text);
  assert.deepEqual(found("brick 2"), ["Brick 2"]);
  assert.deepEqual(found("med"), ["media"]);
  assert.deepEqual(found("volume vm"), ["vm-store"]);
  assert.equal(found("vol")[0], "Volumes");
  assert.ok(!found("create", false).includes("Create volume"));
});

test("the search finds the pages that no menu lists", () => {
  const found = (wanted: string) => targetsFor(wanted, sampleCluster().live, false)[0]?.path;
  assert.deepEqual(["space", "traffic", "busy"].map(found), ["/space", "/traffic", "/traffic"]);
});

test("the search leads from a Kubernetes claim to its volume", () => {
  const { live } = sampleCluster();
  const volumes = { ...live.volumes, media: { ...live.volumes.media!, claim: "shop/orders-0" } };
  assert.deepEqual(targetsFor("orders", { ...live, volumes }, true), [
    { text: "shop/orders-0", kind: "Claim", path: "/volumes/media" },
  ]);
});
