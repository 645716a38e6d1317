import assert from "node:assert/strict";
import { test } from "node:test";
import { type PageFile, pageFile, plainBytes } from "./page-files-io.ts";

const sentBytesMax = 300 * 1024;

const textOf = (file: PageFile | null) => plainBytes(file!).toString();

/** Returns the URL paths of the local files that `text` imports or links to. */
function addressesIn(text: string, from: string): string[] {
  const imports = [...text.matchAll(/\bfrom\s*"([./][^"\n]+)"/g)];
  const links = [...text.matchAll(/(?:src|href)="([./]*page\/[^"]+)"/g)];
  return [...imports, ...links].map(([, name]) => new URL(name!, `http://x${from}`).pathname);
}

test("every file that the page refers to exists, and the first load is below 300 KiB", async () => {
  const sent = new Map<string, PageFile>();
  const follow = async (path: string) => {
    if (sent.has(path)) return;
    const file = await pageFile(path);
    assert.ok(file !== null, `${path} is missing`);
    sent.set(path, file);
    if (!/html|css|javascript/.test(file.type)) return;
    for (const address of addressesIn(textOf(file), path)) await follow(address);
  };
  await follow("/");
  assert.ok([...sent.keys()].some((path) => path.endsWith("/packages/preact.js")));
  const bytes = [...sent.values()].reduce((sum, { gzip }) => sum + gzip.length, 0);
  assert.ok(bytes < sentBytesMax, `${bytes} bytes`);
});

test("page routes get index.html; files that are missing or outside the folder get null", async () => {
  const assets = addressesIn(textOf(await pageFile("/")), "/end/");
  assert.ok(assets.length > 0 && assets.every((path) => path.startsWith("/end/page/")));
  // A reverse proxy serves the page under /end.
  for (const place of ["/volumes", "/volumes/disk0/attach", "/bricks/"]) {
    assert.deepEqual(addressesIn(textOf(await pageFile(place)), `/end${place}`), assets);
  }
  for (const path of ["/page/none.ts", "/../package.json", "/page/../../x", "/.git/config"]) {
    assert.equal(await pageFile(path), null, path);
  }
});

test("assets are cached as immutable, and index.html is always revalidated", async () => {
  const page = (await pageFile("/"))!;
  assert.equal(page.caching, "no-cache");
  const [script] = addressesIn(textOf(page), "/");
  assert.match((await pageFile(script!))!.caching, /immutable/);
});
