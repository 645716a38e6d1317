import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Prng } from "../platform/prng.ts";
import { LinkedSet, type ListNode } from "./linked-set.ts";

describe("a LinkedSet", () => {
  it("keeps insertion order through random insertions and removals", () => {
    const prng = new Prng(5);
    const linkedSet = new LinkedSet<number>();
    let listNodes: ListNode<number>[] = [];
    for (let step = 0; step < 2000; step += 1) {
      if (prng.chance(0.55)) listNodes.push(linkedSet.enter(step));
      else if (listNodes.length > 0) {
        const [left] = listNodes.splice(Math.floor(prng.unit() * listNodes.length), 1);
        assert.equal(linkedSet.leave(left!), true);
        assert.equal(linkedSet.leave(left!), false);
        assert.equal(left!.before, null);
        assert.equal(left!.after, null);
      }
      assert.equal(linkedSet.size, listNodes.length);
      assert.equal(linkedSet.first, listNodes[0]?.value ?? null);
    }
    const values = listNodes.map((listNode) => listNode.value);
    assert.deepEqual(linkedSet.members(), values);
    assert.deepEqual([...linkedSet], values);
    linkedSet.clear();
    assert.equal(linkedSet.size, 0);
    assert.deepEqual(linkedSet.members(), []);
    for (const listNode of listNodes) assert.equal(linkedSet.leave(listNode), false);
    listNodes = [linkedSet.enter(1)];
    assert.equal(new LinkedSet<number>().leave(listNodes[0]!), false);
    assert.equal(linkedSet.first, 1);
  });
});
