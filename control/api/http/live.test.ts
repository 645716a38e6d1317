import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { waitFor } from "../../../test/harness/wait-io.ts";
import type { Live } from "../resources/cluster-resources.ts";
import { LiveStream, unsentBytesMax, watchersMax } from "./live-io.ts";

/** A live stream of a counter instead of a cluster, with an HTTP server for it. */
class Scene {
  looks = 0;
  readers = 0;
  readonly refused = new Set<string>();
  readonly #stream = new LiveStream(
    async () => {
      this.looks += 1;
      return { count: this.looks, same: "x" } as unknown as Live;
    },
    () => {},
    5,
  );
  readonly #server = createServer(({ url = "", headers }, reply) => {
    this.readers += 1;
    reply.on("close", () => {
      this.readers -= 1;
    });
    const takesGzip = headers["accept-encoding"]?.includes("gzip") === true;
    this.#stream.add(reply, { account: url, takesGzip, isAllowed: () => !this.refused.has(url) });
  });

  async open(): Promise<void> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  /** Reads `count` events, or fewer if the stream ends. */
  async read(path: string, count: number): Promise<unknown[]> {
    const { port } = this.#server.address() as AddressInfo;
    const reply = await fetch(`http://127.0.0.1:${port}${path}`);
    const data: unknown[] = [];
    let text = "";
    for await (const part of reply.body!.pipeThrough(new TextDecoderStream())) {
      text += part;
      const events = text.split("\n\n");
      text = events.pop()!;
      data.push(...events.map((event) => JSON.parse(event.replace(/^data: /, ""))));
      if (data.length >= count) break;
    }
    return data.slice(0, count);
  }
}

test("the live stream sends the full state first, and then only what changed", async () => {
  const scene = new Scene();
  await scene.open();
  try {
    const [first, ...changes] = await scene.read("/", 3);
    const { count } = first as { count: number };
    assert.deepEqual(first, { count, same: "x" });
    assert.deepEqual(changes, [{ count: count + 1 }, { count: count + 2 }]);
  } finally {
    scene.close();
  }
});

test("the cluster is polled once for all readers, and not at all without readers", async () => {
  const scene = new Scene();
  await scene.open();
  try {
    const read = await Promise.all(["/a", "/b", "/c"].map((path) => scene.read(path, 20)));
    // Each client got 20 updates, so fewer than 40 polls shows that the clients shared them.
    assert.ok(scene.looks < 40, `${scene.looks} looks`);
    assert.equal(read.flat().length, 60);
    await waitFor("the end of all streams", () => scene.readers === 0);
    const before = scene.looks;
    await new Promise((resolve) => setTimeout(resolve, 50));
    assert.equal(scene.looks, before);
    assert.equal((await scene.read("/", 1)).length, 1);
  } finally {
    scene.close();
  }
});

test("a stream ends when its reader is no longer authorized", async () => {
  const scene = new Scene();
  await scene.open();
  try {
    const reading = scene.read("/a", 1000);
    await scene.read("/b", 3);
    scene.refused.add("/a");
    assert.ok((await reading).length < 1000);
    assert.equal((await scene.read("/b", 3)).length, 3);
  } finally {
    scene.close();
  }
});

/** Adds a watcher that never reads. */
function stalledWatcher(stream: LiveStream, account: string, takesGzip: boolean): PassThrough {
  const reply = Object.assign(new PassThrough(), { writeHead: () => {} });
  stream.add(reply as unknown as ServerResponse, { account, takesGzip, isAllowed: () => true });
  return reply;
}

test("an account that opens too many streams loses its own, and no other's", () => {
  const stream = new LiveStream(
    async () => ({}) as Live,
    () => {},
  );
  const accounts = ["admin", ...new Array<string>(watchersMax).fill("viewer"), "admin"];
  const replies = accounts.map((account) => stalledWatcher(stream, account, false));
  const ended = replies.flatMap(({ destroyed }, at) => (destroyed ? [at] : []));
  for (const reply of replies) reply.destroy();
  assert.deepEqual(ended, [1, 2]);
});

test("a compressed stream that is not read is closed before it fills the memory", async () => {
  let polls = 0;
  const poll = async () => {
    polls += 1;
    return { at: randomBytes(unsentBytesMax / 8).toString("hex") } as Live;
  };
  const reply = stalledWatcher(new LiveStream(poll, () => {}, 5), "viewer", true);
  while (!reply.destroyed && polls < 10) await sleep(5);
  const wasClosed = reply.destroyed;
  reply.destroy();
  assert.ok(wasClosed);
});
