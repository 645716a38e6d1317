import assert from "node:assert/strict";
import { test } from "node:test";
import {
  judgeBrick,
  judgeCapacities,
  judgePeer,
  judgeProblems,
  type PeerFacts,
} from "./brick-checks.ts";

function peer(...answers: [string, string, string]): PeerFacts {
  const roles = ["peer", "API", "portal"] as const;
  const ports = [3320, 3280, 3260].map((port, at) => {
    return { role: roles[at]!, address: `10.0.0.2:${port}`, answer: answers[at]! };
  });
  return { number: 2, ports };
}

test("a stopped brick comes with the command that starts it", () => {
  const brick = { folder: "/srv/disk1", number: 1, isRunning: false, isInstalled: true };
  assert.match(judgeBrick(brick).remedy!, /^systemctl restart endisk-brick@srv-disk1\.service/);
  const byHand = judgeBrick({ ...brick, isInstalled: false });
  assert.equal(byHand.remedy, "endisk brick --data /srv/disk1");
  assert.equal(judgeBrick({ ...brick, isRunning: true }).severity, "ok");
});

test("an address that the other bricks cannot reach is an error on its own machine too", () => {
  const what = "no other brick can connect to brick 2 at its API address node2:3280";
  const found = judgeProblems([
    { code: "address_unreachable", what },
    { code: "space_low", what: "space is low" },
  ]);
  assert.deepEqual(
    found.map(({ severity, text }) => [severity, text]),
    [["error", what]],
  );
});

test("a blocked port is told from a stopped brick, and a blocked portal is only a warning", () => {
  assert.equal(judgePeer(peer("open", "open", "open")).severity, "ok");
  const blocked = judgePeer(peer("timeout", "open", "ECONNREFUSED"));
  assert.equal(blocked.severity, "error");
  assert.match(blocked.remedy!, /^ufw allow 3320,3260\/tcp/);
  const stopped = judgePeer(peer("ECONNREFUSED", "ECONNREFUSED", "ECONNREFUSED"));
  assert.match(stopped.remedy!, /^endisk doctor/);
  assert.equal(judgePeer(peer("open", "open", "timeout")).severity, "warning");
});

test("a path that drops packets of the full MTU is an error", () => {
  const path = { device: "eth0", mtu: 9000, passes: false };
  const finding = judgePeer({ ...peer("open", "open", "open"), path });
  assert.equal(finding.severity, "error");
  assert.match(finding.remedy!, /^ip link set eth0 mtu 1500/);
});

test("the capacities of all bricks in a file system are compared with its space", () => {
  const a = {
    folder: "/a",
    capacityBytes: 60,
    nextBytes: 60,
    logBytes: 20,
    device: 1,
    freeBytes: 50,
  };
  const texts = (...bricks: (typeof a)[]) => judgeCapacities(bricks).map(({ text }) => text);
  assert.deepEqual(texts(a, { ...a, folder: "/b", device: 2 }), []);
  assert.deepEqual(texts(a, { ...a, folder: "/b" }), [
    "the capacity of /a and /b is 120B, but the file system has space for 90B",
  ]);
  assert.match(texts({ ...a, nextBytes: 70 }).join(), /has grown: a restart makes it 70B/);
});
