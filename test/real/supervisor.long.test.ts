import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { readPid } from "../../tools/endisk/server/pid-file-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

describe("the supervisor", () => {
  const cluster = new RealCluster({ restart: true });
  after(() => cluster.dispose());

  test("the supervisor reports a brick that died, and restarts it", async () => {
    await cluster.start();
    const pid = cluster.pid(2);
    cluster.kill(2);
    await cluster.waitFor("brick 2 started again", () => {
      return cluster.lines.some((line) => /^brick 2 died \(SIGKILL\)/.test(line));
    });
    await cluster.waitFor("another process", () => cluster.pidOrNull(2) !== pid);
    await cluster.waitHealthy(2);
    assert.equal(await cluster.stop(), 0);
  });

  test("if the supervisor is killed, its bricks stop and the cluster can be restarted", async () => {
    await cluster.start();
    await cluster.killAll([]);
    await cluster.start();
    assert.equal(await cluster.stop(), 0);
  });

  test("the supervisor leaves no brick running if its start is interrupted", async () => {
    for (const cut of ["stopped", "its starter killed"]) {
      cluster.lines.length = 0;
      const start = cluster.start().then(
        () => "ready",
        (error: Error) => error.message,
      );
      await cluster.waitFor("the bricks' turn", () =>
        cluster.lines.some((line) => line.startsWith("cluster in ")),
      );
      if (cut === "stopped") assert.equal(await cluster.stop(), 0);
      else {
        const supervisor = readPid(join(cluster.data, "endisk.pid"))!;
        const children = readFileSync(`/proc/${supervisor}/task/${supervisor}/children`, "latin1");
        process.kill(Number(children.split(" ")[0]), "SIGKILL");
      }
      const code = cut === "stopped" ? 0 : 1;
      assert.match(await start, new RegExp(`ended with exit code ${code}`));
      for (const number of [1, 2, 3])
        assert.equal(cluster.pidOrNull(number), null, `brick ${number}`);
    }
    await cluster.start();
    assert.equal(await cluster.stop(), 0);
  });
});
