import assert from "node:assert/strict";
import { test } from "node:test";
import { domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { withMachineNames } from "../../../brick/cluster/placement/machines.ts";
import type { Command } from "../commands.ts";
import { machineFacts, withLayout } from "../testing/machine-layout.ts";
import { announcement, TestCluster } from "../testing/test-cluster.ts";

/** Starts bricks given as [number, host name, kernel boot id], and returns their grouping. */
function start(cluster: TestCluster, ...starts: [number, string, string][]): string {
  for (const [number, name, kernel] of starts) {
    const boot = cluster.state.bricks[number]!.boot + 1;
    cluster.ok({ ...announcement(number, boot), machine: machineFacts(name, kernel) } as Command);
  }
  return groupsText(cluster, domainsOf(cluster.state).levels[1]);
}

function groupsText({ state }: Pick<TestCluster, "state">, of = domainsOf(state).of): string {
  const groups = Map.groupBy(Object.keys(state.bricks).map(Number), of);
  return [...groups.values()].map((bricks) => bricks.join("")).join(" ");
}

function twoMachines(): TestCluster {
  const cluster = new TestCluster(4, 1);
  start(cluster, [1, "a", "a1"], [2, "a", "a1"], [3, "b", "b1"], [4, "b", "b1"]);
  return cluster;
}

test("cloned virtual machines with the same host name are treated as two machines", () => {
  const cluster = new TestCluster(3, 1);
  assert.equal(start(cluster, [1, "vm", "x"], [2, "vm", "x"], [3, "vm", "y"]), "12 3");
  assert.equal(start(cluster, [3, "vm", "y2"], [1, "vm", "x2"], [2, "vm", "x2"]), "12 3");
  assert.equal(withMachineNames(cluster.state, "brick 3"), "brick 3 on vm/10.0.0.3");
});

test("containers with different host names count as one machine, also after a reboot", () => {
  const cluster = new TestCluster(3, 1);
  assert.equal(start(cluster, [1, "p", "x"], [2, "q", "x"], [3, "r", "y"]), "12 3");
  assert.equal(start(cluster, [1, "s", "x"]), "12 3");
  assert.equal(start(cluster, [2, "t", "x2"], [1, "u", "x2"]), "12 3");
});

test("renaming a machine keeps its bricks in one failure domain", () => {
  const cluster = twoMachines();
  assert.equal(start(cluster, [1, "new", "a1"]), "12 34");
  assert.equal(start(cluster, [2, "new", "a2"], [1, "new", "a2"]), "12 34");
});

test("a brick whose disk is moved to another machine belongs to that machine", () => {
  assert.equal(start(twoMachines(), [2, "b", "b1"]), "1 234");
  assert.equal(start(twoMachines(), [2, "c", "c1"]), "1 2 34");
});

test("failure domains are racks if there are several, else machines, else single bricks", () => {
  const { state } = new TestCluster(4, 1);
  const domains = (machines: string, racks = "") =>
    groupsText({ state: withLayout(state, machines, racks) });
  assert.equal(domains("abcd", "xxyy"), "12 34");
  assert.equal(domains("aabc", "x x "), "123 4");
  assert.equal(domains("aabb", "xxxx"), "12 34");
  assert.equal(domains("aaaa"), "1 2 3 4");
});

test("messages name each brick's machine once, if there are several machines", () => {
  const { state } = twoMachines();
  const text = "bricks 1, 2, 3 are down: start brick 3, 5 s after bricks 4 and 9";
  assert.equal(
    withMachineNames(state, text),
    "bricks 1, 2 on a, 3 on b are down: start brick 3, 5 s after bricks 4 on b and 9",
  );
  assert.equal(withMachineNames(withLayout(state, "aaaa"), text), text);
});

test("a machine is in one rack, whatever its bricks say", () => {
  const { state } = new TestCluster(4, 1);
  assert.equal(groupsText({ state: withLayout(state, "abca", "xyzy") }), "14 2 3");
});

test("a disk that comes to a machine takes its rack, unless it was given a new one", () => {
  for (const [why, name, kernel, domain, rack] of [
    ["a restart", "b", "b2", "y", "y"],
    ["a move", "a", "a", "y", "x"],
    ["a move to a machine that has rebooted", "a", "a2", "y", "x"],
    ["a move with --domain", "a", "a", "w", "w"],
    ["a new name, or an unknown machine", "d", "d", "y", "y"],
  ] as const) {
    const cluster = new TestCluster(4, 1);
    cluster.state = withLayout(cluster.state, "bbca", "yyzx");
    cluster.ok({ ...announcement(2, 2), machine: machineFacts(name, kernel), domain } as Command);
    assert.equal(cluster.state.bricks[2]!.domain, rack, why);
  }
});

test("a new brick keeps its machine's rack when the brick that named it has left", () => {
  const { 1: named } = withLayout(new TestCluster(1, 1).state, "a", "x").bricks;
  const cluster = new TestCluster(2, 1);
  cluster.state = { ...cluster.state, bricks: { ...cluster.state.bricks, 1: named! } };
  start(cluster, [2, "a", "a"], [1, "b", "b"]);
  assert.equal(domainsOf(cluster.state).levels[0](2), "domain x");
});
