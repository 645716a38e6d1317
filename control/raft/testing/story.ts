import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import type { Prng } from "../../../brick/platform/prng.ts";
import {
  type Recording,
  type Recovered,
  type Story,
  settle,
  writesOf,
} from "../../../brick/store/testing/crash-states.ts";
import {
  DiskImage,
  type TraceEvent,
  TracePlatform,
} from "../../../brick/store/testing/trace-disk.ts";
import { RaftStore } from "../raft-store.ts";
import type { HardState, Loaded, PersistEffect, Snapshot } from "../raft-types.ts";
import { Medium } from "./raft-cluster.ts";
import { isAsAfter, Script, worksOf } from "./script.ts";

/** Runs Raft's store on a traced disk, recording what was submitted and what was durable. */

export type Mark = { type: "persist"; work: PersistEffect } | { type: "persisted"; ticket: number };

async function openStore(platform: TracePlatform) {
  const opened = await RaftStore.open({
    disk: platform.disk,
    folder: "raft",
    onPersisted: (ticket) => platform.mark({ type: "persisted", ticket } satisfies Mark),
    onFailure: (reason) => platform.crash(reason),
    waitForSpace: () => Promise.reject(new Error("there is space")),
  });
  assert.ok(opened.ok, "the vote is lost");
  return opened;
}

class RaftStory implements Story {
  /** The state that was reported as durable. */
  #acked: Medium;
  #pending: PersistEffect[] = [];

  constructor(acked = new Medium()) {
    this.#acked = acked;
  }

  note(event: TraceEvent): void {
    if (event.type !== "mark") return;
    const mark = event.mark as Mark;
    if (mark.type === "persist") this.#pending.push(mark.work);
    else {
      const count = this.#pending.findIndex(({ ticket }) => ticket === mark.ticket) + 1;
      for (const work of this.#pending.splice(0, count)) this.#acked.perform(work);
    }
  }

  async recover(platform: TracePlatform, what: string): Promise<Recovered> {
    const { store, loaded, report } = await openStore(platform);
    assert.deepEqual(report.damage, [], `${what}: damage that never happened`);
    assert.equal(report.lostThroughIndex, null, `${what}: loss that never happened`);
    this.#verify(loaded, what);
    const script = (prng: Prng) => Script.from(prng, loaded);
    const medium = new Medium();
    for (const work of worksOf(loaded)) medium.perform(work);
    const work = async (prng: Prng) => {
      await persistSome(platform, store, script(prng), prng, prng.between(1, 4));
      await store.close();
    };
    return { story: new RaftStory(medium), work };
  }

  /**
   * Checks the state loaded after a crash. The log must match a prefix of the unacknowledged
   * writes. Term, vote and snapshot must each come from one of those writes.
   */
  #verify(loaded: Loaded, what: string): void {
    const medium = copyOf(this.#acked);
    const votes: (HardState | null)[] = [medium.hardState];
    const snapshots: (Snapshot | null)[] = [medium.snapshot];
    let found = isAsAfter(medium.load(), this.#pending[0], loaded);
    for (const [at, work] of this.#pending.entries()) {
      medium.perform(work);
      votes.push(medium.hardState);
      snapshots.push(medium.snapshot);
      found ||= isAsAfter(medium.load(), this.#pending[at + 1], loaded);
    }
    assert.ok(found, `${what}: what is found was never so`);
    assert.ok(contains(votes, loaded.hardState), `${what}: a vote nobody gave`);
    assert.ok(contains(snapshots, loaded.snapshot), `${what}: a snapshot nobody took`);
  }
}

function contains<T extends object>(all: readonly (T | null)[], wanted: T | null): boolean {
  return all.some((other) => isDeepStrictEqual(other, wanted));
}

function copyOf({ hardState, snapshot, log }: Medium): Medium {
  return Object.assign(new Medium(), { hardState, snapshot, log: [...log] });
}

async function persistSome(
  platform: TracePlatform,
  store: RaftStore,
  script: Script,
  prng: Prng,
  count: number,
): Promise<void> {
  for (let left = count; left > 0; left -= 1) {
    const work = script.next();
    platform.mark({ type: "persist", work } satisfies Mark);
    store.persist(work);
    if (prng.chance(0.6)) await settle();
  }
}

/** Records a run of the store with at least `writesMin` disk writes, and with restarts. */
export async function recordRaft(prng: Prng, writesMin: number): Promise<Recording> {
  const platform = new TracePlatform();
  const script = new Script(prng);
  while (writesOf(platform.events).writes < writesMin) {
    const { store } = await openStore(platform);
    const from = platform.events.length;
    await persistSome(platform, store, script, prng, prng.between(1, 25));
    const { ticket } = script.works.at(-1)!;
    while (!platform.events.slice(from).some((event) => isPersisted(event, ticket))) await settle();
    await store.close();
  }
  return { before: new DiskImage(), trace: platform.events, story: new RaftStory() };
}

function isPersisted(event: TraceEvent, wanted: number): boolean {
  if (event.type !== "mark") return false;
  const mark = event.mark as Mark;
  return mark.type === "persisted" && mark.ticket === wanted;
}
