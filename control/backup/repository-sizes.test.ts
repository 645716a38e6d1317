import assert from "node:assert/strict";
import { test } from "node:test";
import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import { SimWorld } from "../../test/sim/platform/sim-platform.ts";
import { RepositorySizes } from "./repository-sizes.ts";

test("a store is listed once for each change, and a slow or broken one keeps nobody waiting", async () => {
  const world = new SimWorld(1);
  const { clock } = world.machine(1).start();
  const store = { bytes: 10, takesMs: 5, listings: 0, isBroken: false };
  const sizes = new RepositorySizes(clock, {
    async storedBytes() {
      store.listings += 1;
      await pauseFor(clock, store.takesMs);
      if (store.isBroken) throw new Error("unreachable");
      return store.bytes;
    },
  });
  const ask = (version: string) => world.complete(sizes.of("a", {} as RepositoryAccess, version));
  assert.deepEqual([await ask("1"), await ask("1"), store.listings], [10, 10, 1]);
  Object.assign(store, { bytes: 20, takesMs: 5000 });
  assert.deepEqual([await ask("2"), await ask("2"), store.listings], [10, 10, 2]);
  await world.runFor(5000);
  assert.equal(await ask("2"), 20);
  Object.assign(store, { bytes: 30, takesMs: 5, isBroken: true });
  assert.equal(await ask("3"), 20);
  store.isBroken = false;
  await world.runFor(10_000);
  assert.equal(await ask("3"), 30);
});
