import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo, runTool, startTool } from "../harness/run-tool-io.ts";

const guide = readFileSync(new URL("../../docs/guides/monitoring.md", import.meta.url), "utf8");

test("`endisk top` names a real host, live and after a restart, as the guide shows", async (t) => {
  const cluster = new RealCluster({ bricks: 1 });
  t.after(() => cluster.dispose());
  await cluster.start();
  const env = { ...process.env, ENDISK: endiskPath, DATA: cluster.data };
  const top = '"$ENDISK" top --data "$DATA"';

  // `script` provides a terminal.
  const live = startTool("script", ["-qfc", `stty rows 24 cols 120; exec ${top}`, "/dev/null"], {
    env,
  });
  t.after(() => live.process.kill("SIGKILL"));
  let screens = "";
  live.process.stdout!.on("data", (text) => {
    screens += text;
  });
  await cluster.waitFor("the host on the screen", async () => {
    await qemuIo(cluster.url(1), "write 0 1M", "read 0 1M");
    return / ms {2}iqn\.\S+ on disk0/.test(screens);
  });
  assert.ok(screens.includes("\x1b[H"));
  live.process.kill("SIGTERM");

  const piped = await runTool("sh", ["-c", `${top} --watch --json | head -n 1`], { env });
  assert.deepEqual(JSON.parse(piped.output).missingBricks, []);

  await cluster.stop();
  await cluster.start();
  await cluster.waitFor("the history", async () =>
    / ms {2}disk0\n.* ms {2}iqn\.\S+ on disk0\n.* ms {2}1$/s.test(
      (await cluster.endisk("top", "--since", "10m")).trimEnd(),
    ),
  );
  const shown = [...guide.matchAll(/^endisk (top.*)$/gm)].map(([, line]) => line!);
  assert.equal(shown.length, 4);
  for (const line of shown) {
    const args = line.match(/"[^"]*"|\S+/g)!.map((word) => word.replaceAll('"', ""));
    assert.match(await cluster.endisk(...args), / in all$|"total":/m, line);
  }
});
