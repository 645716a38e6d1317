import { mkdirSync, readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { goldenVolume, makeVolume, openGolden, pieces } from "./golden-brick.ts";

/**
 * `node test/formats/make-golden-store.ts FOLDER`: makes a data folder in the present formats,
 * which the test beside it must be able to read. docs/formats.md says when a new one is committed.
 */

const folder = process.argv[2];
if (folder === undefined) {
  process.stderr.write("node test/formats/make-golden-store.ts FOLDER\n");
  process.exit(2);
}
mkdirSync(folder, { recursive: true });
for (const life of [1, 2]) {
  const node = await openGolden(folder);
  if (life === 1) await makeVolume(node);
  const volume = await goldenVolume(node);
  for (const { offsetBytes, bytes } of pieces.filter((piece) => piece.life === life)) {
    const written = await volume.write(offsetBytes, [bytes]);
    if (!written.ok) throw new Error(`a write at ${offsetBytes} failed`);
  }
  if (life === 1) await node.close();
}
// Drop the file of zeros that only reserves disk space.
rmSync(path.join(folder, "startup-reserve"), { force: true });
// Drop RocksDB's info files, which identify this machine and are not needed to start.
const index = path.join(folder, "index");
for (const name of readdirSync(index)) {
  if (/^(?:LOG|OPTIONS|LOCK)/.test(name)) rmSync(path.join(index, name));
}
// Exit without closing the brick, so that its log looks as it does after a crash.
process.kill(process.pid, "SIGKILL");
