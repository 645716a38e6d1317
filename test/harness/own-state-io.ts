import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/**
 * Bricks keep their keys in the user's state folder. Importing this file gives a test and its child
 * processes a temporary one instead, also when the test is run by hand.
 */

delete process.env.ENDISK_KEYS;
if (!process.env.XDG_STATE_HOME?.startsWith(tmpdir())) {
  const state = join(tmpdir(), `endisk-state-${process.pid}`);
  process.env.XDG_STATE_HOME = state;
  process.on("exit", () => rmSync(state, { recursive: true, force: true }));
}
