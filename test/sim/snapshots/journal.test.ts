import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB, sectorBytes } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { pointInTimeAt } from "../../../control/state/snapshots/points-in-time.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

const everyMs = 1000;
/** Tolerance: times are stored in whole seconds, and creating a recovery point takes time. */
const slackMs = 1500;

/** The wall-clock times of one write of a counter value to the first sector. */
interface Written {
  readonly startedMs: number;
  readonly answeredMs: number;
}

class JournalScene {
  readonly cluster = new SimCluster({
    seed: 1,
    bricks: 3,
    shardCount: 4,
    volumeBytes: 64 * MiB,
    copies: 2,
  });
  readonly #prng = new Prng(1);
  /** The write of value n is at index n - 1. */
  readonly written: Written[] = [];

  async ask<Value>(act: (api: Api) => Promise<AdminReply<Value>>): Promise<Value> {
    const node = this.cluster.anyNode()!;
    const api = apiAt(node, { prng: this.#prng });
    const reply = await this.cluster.world.complete(act(api));
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  }

  wallMs(): number {
    return this.cluster.anyNode()!.platform.clock.wallMs();
  }

  /** Writes the next number every 100 ms. */
  async write(forMs: number): Promise<void> {
    const { world } = this.cluster;
    for (const endMs = this.wallMs() + forMs; this.wallMs() < endMs; ) {
      const data = Buffer.alloc(sectorBytes);
      data.writeUInt32BE(this.written.length + 1);
      const startedMs = this.wallMs();
      let isDone = false;
      while (!isDone) {
        const brick = this.cluster.anyNode()!.number;
        const volume = this.cluster.volumeAt(brick, volumeName);
        isDone = volume !== undefined && (await world.complete(volume.write(0, [data]))).ok;
        if (!isDone) await world.runFor(100);
      }
      this.written.push({ startedMs, answeredMs: this.wallMs() });
      await world.runFor(100);
    }
  }

  async read(name: string): Promise<number> {
    const brick = this.cluster.anyNode()!.number;
    const isThere = () => this.cluster.volumeAt(brick, name) !== undefined;
    await this.cluster.world.runUntil(isThere);
    const volume = this.cluster.volumeAt(brick, name)!;
    const read = await this.cluster.world.complete(volume.read(0, sectorBytes));
    assert.ok(read.ok);
    return Buffer.concat(read.buffers).readUInt32BE(0);
  }

  /** Checks that a clone at wall-clock time `atMs` has the volume's content from that time. */
  async checkAt(atMs: number, name: string): Promise<void> {
    const from = { at: timeOf(atMs) };
    const { takenAt } = await this.ask((api) =>
      api("POST /v1/volumes/{name}/clone", { name: volumeName, as: name, ...from, readOnly: true }),
    );
    const takenMs = Date.parse(takenAt!);
    assert.ok(takenMs <= atMs && atMs - takenMs <= everyMs + slackMs, `${atMs - takenMs} ms`);
    const number = await this.read(name);
    const [last, next] = [this.written[number - 1], this.written[number]];
    assert.ok(last !== undefined && last.startedMs <= takenMs, `${number} is too new`);
    assert.ok(next === undefined || next.answeredMs >= takenMs - slackMs, `${number} is too old`);
  }
}

test("point-in-time recovery works across a rollback and the loss of the leader", async () => {
  const scene = new JournalScene();
  const { cluster } = scene;
  await cluster.create();
  const rule = { windowSeconds: 3600, everySeconds: everyMs / 1000 };
  await scene.ask((api) => api("POST /v1/volumes/{name}/journal", { name: volumeName, ...rule }));
  await scene.write(8000);
  const early = scene.wallMs() - 4500;
  await scene.checkAt(early, "first");
  const leader = cluster.anyNode()!.control.leader();
  cluster.crash(leader);
  await scene.write(12_000);
  const late = scene.wallMs() - 1500;
  await scene.checkAt(late, "second");
  const before = scene.written.length;
  const to = { at: timeOf(early) };
  const { undo } = await scene.ask((api) =>
    api("POST /v1/volumes/{name}/rollback", { name: volumeName, ...to, force: true }),
  );
  const number = await scene.read(volumeName);
  assert.ok(number < before && scene.written[number - 1]!.startedMs <= early);
  await scene.write(3000);
  await scene.checkAt(late, "third");
  await scene.ask((api) =>
    api("POST /v1/volumes/{name}/rollback", { name: volumeName, snapshot: undo, force: true }),
  );
  assert.equal(await scene.read(volumeName), before, "the rollback is undone");
  const { uuid } = cluster.anyNode()!.control.state().volumes[volumeName]!;
  assert.notEqual(pointInTimeAt(cluster.anyNode()!.control.state(), uuid, early), null);
});
