import assert from "node:assert/strict";
import { test } from "node:test";
import { clockOf } from "../../brick/backup/store/testing/fake-clock.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import { FakeTime } from "../../brick/platform/testing/fake-time.ts";
import { Workers } from "../../brick/platform/workers.ts";
import { BackupScene } from "../state/testing/backup-scene.ts";
import { RepositoryUpkeep } from "./repository-upkeep.ts";

const hourMs = 3_600_000;

test("a repository is pruned and verified daily, with a retry an hour after a failure", async () => {
  const scene = new BackupScene();
  const time = new FakeTime();
  const begunMs = scene.state.wallTimeMs;
  let setBackMs = 0;
  const clock = { ...clockOf(time), wallMs: () => begunMs + time.nowMs - setBackMs };
  const lines: string[] = [];
  const platform = {
    clock,
    log: (line, _level) => void lines.push(line),
    trace: (_name) => {},
  } as Platform;
  const workers = new Workers(platform);
  const prunedHours: number[] = [];
  const checkedFrom: number[] = [];
  const serving = workerBrickOf(scene.state, scene.state.repositories.offsite!)!;
  let isDown = true;
  const answer = async <Value>(value: Value): Promise<Value> => {
    if (isDown) throw new Error("the store is down");
    return value;
  };
  const upkeeps = Object.values(scene.state.bricks).map(
    ({ number: self }) =>
      new RepositoryUpkeep({
        self,
        platform,
        workers,
        state: () => scene.state,
        submit: async (command) => {
          scene.wait(Math.max(0, clock.wallMs() - scene.state.wallTimeMs));
          scene.ok(command);
        },
        keys: { accessTo: ({ address }) => ({ address }) as never },
        worker: {
          list: () => answer([]),
          prune() {
            assert.equal(self, serving);
            prunedHours.push(Math.floor(time.nowMs / hourMs));
            return answer({ freedBytes: 0, laterBytes: 0 });
          },
          verify(_access, _share, from) {
            checkedFrom.push(from!);
            return answer({ readBytes: 0, checked: [], damaged: [{ backup: "5c" } as never] });
          },
        },
      }),
  );
  assert.ok(upkeeps.length > 1);
  const sleep = (hours: number) => {
    const end = new Promise<void>((resolve) => time.after(hours * hourMs, resolve));
    return time.until(end, hours * hourMs);
  };
  await sleep(24.5);
  assert.deepEqual(prunedHours, [24]);
  assert.deepEqual(lines, [
    "backups: offsite cannot be pruned now: the store is down",
    "backups: offsite cannot be verified now: the store is down",
  ]);
  assert.match(workers.reports().find((it) => it.lastError)!.lastError!.message, /store is down/);
  isDown = false;
  await sleep(50);
  assert.deepEqual(prunedHours, [24, 25, 49, 73]);
  assert.equal(scene.state.repositories.offsite!.damagedCount, 1);
  setBackMs = 1000 * hourMs;
  await sleep(1);
  assert.equal(prunedHours.at(-1), 75, "a last run in the future does not stop the upkeep");
  const percents = checkedFrom.map((from) => Math.round(100 * (from - checkedFrom[0]! + 1)) % 100);
  assert.deepEqual(percents, [0, 0, 1, 2, 3], "each check goes on where the last one has ended");
  workers.stop();
  await sleep(50);
  assert.equal(prunedHours.length, 5);
});

test("a place that a repository leaves during a prune does not judge the new one", async () => {
  for (const change of [{}, { address: "/srv/new" }, { brick: 2 }]) {
    const scene = new BackupScene();
    const time = new FakeTime();
    const clock = { ...clockOf(time), wallMs: () => scene.state.wallTimeMs + 24 * hourMs };
    const platform = { clock, log: (_line, _level) => {}, trace: (_name) => {} } as Platform;
    const { id, address, endpoint, region, rateBytes, brick, sealed } =
      scene.state.repositories.offsite!;
    const reach = { id, address, endpoint, region, rateBytes, brick, sealed };
    new RepositoryUpkeep({
      self: workerBrickOf(scene.state, reach)!,
      platform,
      workers: new Workers(platform),
      state: () => scene.state,
      submit: async (command) => scene.ok(command),
      keys: { accessTo: () => ({ address }) as never },
      worker: {
        list: async () => [],
        async prune() {
          scene.ok({ type: "changeRepository", ...reach, ...change });
          return { freedBytes: 0, laterBytes: 0 };
        },
        verify: async () => ({ readBytes: 0, checked: [], damaged: [{ backup: "5c" } as never] }),
      },
    });
    await time.until(pauseFor(clock, 1.5 * hourMs), 2 * hourMs);
    const hasMoved = Object.keys(change).length > 0;
    assert.equal(scene.state.repositories.offsite!.damagedCount, hasMoved ? 0 : 1);
  }
});
