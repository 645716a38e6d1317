import assert from "node:assert/strict";
import { test } from "node:test";
import { startSmall } from "../testing/filling-host.ts";
import { healthAt } from "../testing/status.ts";

/** One short story of a full cluster. The long tests beside it try each way out on its own. */

test("a full cluster says so, and accepts overwrites, a trim and then new data", async () => {
  const { cluster, host } = await startSmall();
  const isExhausted = async () =>
    (await healthAt(cluster)).problems.some(({ code }) => code === "space_exhausted");
  await host.overfill();
  assert.ok(host.filledCount >= host.blocksFor(0.8), `refused at ${host.filledCount} blocks`);
  assert.ok(await isExhausted());
  await host.overwrite(200, 16);
  const count = host.blocksFor(0.08);
  host.filledCount -= count;
  assert.equal(await host.complete(host.unmap({ first: host.filledCount, count })), "good");
  await host.append(host.blocksFor(0.04));
  assert.ok(!(await isExhausted()));
  await host.verify();
});
