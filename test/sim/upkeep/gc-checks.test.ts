import assert from "node:assert/strict";
import { test } from "node:test";
import { isCheckDue, mayKeepMarks, sweepBefore } from "../../../brick/cluster/epochs.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { planGc } from "../../../control/planning/gc-planner.ts";
import { apply } from "../../../control/state/cluster-machine.ts";
import type { Command } from "../../../control/state/commands.ts";
import { facts, foundCluster } from "./gc-race-cluster.ts";
import { RaceHolder } from "./gc-race-holder.ts";

/** Checks of marks, step by step, in cases that the random race hardly ever reaches. */

const allShards = new Set([0, 1, 2]);
const pace = { stepChunks: 64, rest: async () => {}, mayGoOn: () => true };

class Rounds {
  state = foundCluster();
  readonly #prng = new Prng(1);
  readonly bricks = Object.values(this.state.bricks).map(({ number }) => ({
    number,
    boot: 1,
    holder: new RaceHolder(this.#prng, { diskFaults: 0 }),
  }));

  newKey(): Buffer {
    return this.#prng.fill(Buffer.alloc(32));
  }

  holder(number: number): RaceHolder {
    return this.bricks[number - 1]!.holder;
  }

  command(command: Command): void {
    const { state, result } = apply(this.state, command);
    assert.ok(result.ok, command.type);
    this.state = state;
    for (const { number, boot, holder } of this.bricks) {
      holder.protection.advanceTo(state.gcEpoch);
      holder.marks.mayKeep = mayKeepMarks(state, number, boot);
    }
  }

  begin(): void {
    this.command({ type: "beginGc", expect: this.state.gcEpoch });
  }

  async mark(number: number, key: Buffer, source = "walk"): Promise<boolean> {
    return (await this.holder(number).mark(this.state.gcEpoch, source, key))[0]!;
  }

  /** The cluster does not hear of it yet. */
  restart(number: number): void {
    const brick = this.bricks[number - 1]!;
    brick.boot += 1;
    brick.holder = new RaceHolder(this.#prng, { diskFaults: 0 }, brick.holder);
  }

  /** Lets the bricks check, and returns their reports. */
  async check(): Promise<Map<number, boolean>> {
    const epoch = this.state.gcEpoch;
    this.command({ type: "checkGc", epoch, shards: this.state.shards.length });
    const checks = new Map<number, boolean>();
    for (const { number, boot, holder } of this.bricks) {
      if (!isCheckDue(this.state, number, boot)) continue;
      checks.set(number, await holder.marks.check(epoch, pace));
    }
    return checks;
  }

  /** Lets the leader act on the reports, and returns what it did. */
  lead(checks: Map<number, boolean>, marked = new Set<number>()): string | undefined {
    const timing = { gcEveryMs: 0, gcUrgentEveryMs: 0, transferAfterMs: Number.POSITIVE_INFINITY };
    const seen = { nowMs: 0, timing, marked, checks, garbage: [] };
    const command = planGc(this.state, seen);
    if (command !== null) this.command(command);
    return command?.type;
  }

  async sweep(): Promise<void> {
    for (const { number, boot, holder } of this.bricks) {
      const before = sweepBefore(this.state, number, boot);
      if (before === null) continue;
      holder.checkpoint();
      await holder.marks.sweep({ epoch: this.state.gc.marked, before }, pace, () => false);
    }
  }
}

test("a restart that loses a wrong mark does not cost the only copy of its chunk", async () => {
  const rounds = new Rounds();
  const [key, garbage] = [rounds.newKey(), rounds.newKey()];
  rounds.holder(2).write(key);
  rounds.holder(2).write(garbage);
  rounds.begin();
  await rounds.mark(2, key);
  assert.equal(rounds.lead(await rounds.check()), "finishGc");
  // From now on the record names brick 1, whose answer keeps the primary from asking brick 2.
  rounds.begin();
  assert.ok(await rounds.mark(1, key));
  rounds.restart(1);
  const checks = await rounds.check();
  rounds.lead(checks);
  await rounds.sweep();
  assert.ok(rounds.holder(2).has(key), "the only copy was swept");

  const start = { cut: false, discarded: false, hasSurvivor: true };
  rounds.command({ type: "announceBrick", ...facts(1, 2), ...start });
  assert.equal(rounds.lead(checks), "recheckGc");
  assert.deepEqual(rounds.state.gc.doubted, [1]);
  await rounds.sweep();
  assert.ok(!(await rounds.mark(1, key, "recheck")));
  assert.ok(await rounds.mark(2, key, "other"));
  assert.equal(rounds.lead(checks), undefined, "the epoch ends before the second pass has");
  assert.equal(rounds.lead(checks, allShards), "finishGc");
  await rounds.sweep();
  assert.deepEqual([rounds.holder(2).has(key), rounds.holder(2).has(garbage)], [true, false]);
});

test("every epoch frees garbage, although two bricks fail their checks in each", async () => {
  const rounds = new Rounds();
  const live = rounds.newKey();
  rounds.holder(1).write(live);
  for (let epoch = 1; epoch <= 4; epoch += 1) {
    rounds.holder(1).write(rounds.newKey());
    rounds.begin();
    const missing = rounds.newKey();
    for (const brick of [1, 2]) assert.ok(await rounds.mark(brick, missing));
    await rounds.mark(1, live);
    assert.equal(rounds.lead(await rounds.check()), "recheckGc");
    assert.deepEqual(rounds.state.gc.doubted, [1, 2]);
    assert.ok(!(await rounds.mark(1, missing, "recheck")));
    assert.ok(await rounds.mark(1, live, "recheck"));
    assert.equal(rounds.lead(new Map(), allShards), "finishGc");
    await rounds.sweep();
    const { sweptChunks, markLookUps } = rounds.holder(1).counters;
    assert.deepEqual([sweptChunks, markLookUps], [epoch - 1, epoch]);
  }
  assert.ok(rounds.holder(1).has(live));
});

test("a brick that has restarted since its check does not presume that it has a chunk", async () => {
  const rounds = new Rounds();
  rounds.begin();
  await rounds.mark(1, rounds.newKey());
  const checks = await rounds.check();
  rounds.restart(2);
  rounds.lead(checks);
  assert.deepEqual(rounds.state.gc.doubted, [1]);
  // A new primary that lags behind is still at the first pass.
  assert.ok(!(await rounds.mark(2, rounds.newKey())));
});
