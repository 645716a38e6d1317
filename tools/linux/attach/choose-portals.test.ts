import assert from "node:assert/strict";
import { test } from "node:test";
import { choosePortals } from "./choose-portals.ts";

/** `hosts` has the address of each brick's machine; "!" means down, and "-" a last choice. */
function chosen(hosts: string[], place = {}, wwn = "6".repeat(32)): string[] {
  const portals = hosts.map((text, at) => {
    const machine = text.replace(/[!-]/g, "");
    const addresses = { portalAddress: `${machine}:${3260 + at}`, apiAddress: `${machine}:3280` };
    const marks = { isUp: !text.includes("!"), isLastChoice: text.includes("-") };
    return { brick: at + 1, machine, ...marks, ...addresses };
  });
  const where = { ownAddresses: [], isClusterHere: false, used: [], ...place };
  const choice = choosePortals({ target: "", wwn, portals }, where);
  return choice.map(({ portalAddress }) => portalAddress);
}

const machinesOf = (portals: string[]) => portals.map((portal) => portal.split(":")[0]).sort();
const wwns = Array.from({ length: 20 }, (_, at) => String(at).padStart(32, "6"));

test("three portals are on three machines, even if one of these is down", () => {
  for (const wwn of wwns) {
    assert.deepEqual(machinesOf(chosen(["a", "a", "a", "b", "b", "!c"], {}, wwn)), ["a", "b", "c"]);
  }
});

test("with fewer than three machines, further bricks of these give paths", () => {
  assert.deepEqual(machinesOf(chosen(["a", "a", "a", "b"])), ["a", "a", "b"]);
});

test("the host's own machine comes first, bricks that are down last, and portals in use stay", () => {
  const hosts = ["a", "!b", "c", "d", "e"];
  for (const wwn of wwns) {
    const portals = chosen(hosts, { ownAddresses: ["d"] }, wwn);
    assert.equal(portals[0], "d:3263");
    assert.ok(!portals.includes("b:3261"));
    const again = chosen(hosts, { used: ["a:3260", "b:3261", "gone:3260"] }, wwn);
    assert.deepEqual(again.slice(0, 2), ["a:3260", "b:3261"]);
  }
});

test("flash comes before spinning disks, but after the host's own machine and bricks that are up", () => {
  for (const wwn of wwns) {
    const portals = chosen(["-a", "-b", "b", "-c", "!c"], { ownAddresses: ["a"] }, wwn);
    assert.deepEqual(portals, ["a:3260", "b:3262", "c:3263"]);
  }
});

test("volumes spread over all bricks", () => {
  const firsts = wwns.map((wwn) => chosen(["a", "a", "b", "c", "d"], {}, wwn)[0]);
  assert.equal(new Set(firsts).size, 5);
});

test("a loopback portal is only for a host on the cluster's machine", () => {
  assert.deepEqual(chosen(["127.0.0.1"]), []);
  assert.deepEqual(chosen(["127.0.0.1"], { isClusterHere: true }), ["127.0.0.1:3260"]);
});
