import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { MiB } from "../../../brick/sizes.ts";
import { run } from "../../../test/harness/run-tool-io.ts";
import { readPieces } from "./checked-copy-io.ts";
import { openOva } from "./ova-io.ts";
import { type Members, ovaMembers, writeOva } from "./testing/ova-io.ts";

const folder = fs.mkdtempSync(join(tmpdir(), "endisk-ova-"));
after(() => fs.rmSync(folder, { recursive: true }));
const at = (name: string) => join(folder, name);
const file = at("vm.ova");

async function vmdkOf(text: string, subformat = "streamOptimized"): Promise<Buffer> {
  fs.writeFileSync(at("raw"), Buffer.alloc(MiB, text));
  const options = ["-O", "vmdk", "-o", `subformat=${subformat}`];
  await run("qemu-img", "convert", ...options, at("raw"), at("made.vmdk"));
  return fs.readFileSync(at("made.vmdk"));
}

/** Returns the first three bytes of each disk, and the notes. */
async function open(members?: Members) {
  if (members) await writeOva(file, members);
  await using held = new AsyncDisposableStack();
  const [texts, notes]: string[][] = [[], []];
  const deps = { signal: new AbortController().signal, note: (text: string) => notes!.push(text) };
  for (const source of await openOva(deps, { file }, held)) {
    for await (const { bytes } of readPieces(deps, source))
      texts!.push(bytes.toString("latin1", 0, 3));
  }
  return { texts, notes: notes!.join() };
}

const [one, two] = [await vmdkOf("one"), await vmdkOf("two")];

test("the disks of an OVA come in its descriptor's order, also from tar's own archive", async () => {
  const members = ovaMembers(
    { "b.vmdk": one, "a.vmdk.gz": gzipSync(two) },
    '<Disk ovf:diskId="swap"/>',
  );
  fs.mkdirSync(at("vm"));
  for (const [name, bytes] of Object.entries(members)) fs.writeFileSync(at(`vm/${name}`), bytes);
  await run("tar", "--sort=name", "-cf", file, "-C", at("vm"), ".");
  const { texts, notes } = await open();
  assert.deepEqual(texts, ["one", "two"]);
  assert.match(notes, /disk swap begins empty/);
});

test("an OVA that is damaged, cut short or incomplete is refused, with the cause", async () => {
  const sound = ovaMembers({ "a.vmdk": one });
  const { "vm.mf": _manifest, ...unsigned } = sound;
  const cases: [Members, RegExp][] = [
    [{ ...sound, "a.vmdk": two }, /a.vmdk does not match the manifest/],
    [{ "vm.ovf": sound["vm.ovf"]! }, /it lacks the file a.vmdk/],
    [{ "a.vmdk": one }, /no .ovf file/],
    [{ ...unsigned, "vm.ovf": Buffer.from("<Envelope>") }, /Missing end tag/],
    [ovaMembers({}), /it has no disk/],
    [ovaMembers({ "a.vmdk": one }, '<Disk ovf:diskId="b" ovf:parentRef="disk0"/>'), /differences/],
    [ovaMembers({ "a.vmdk": Buffer.from("no image") }), /cannot import a.vmdk in .*vm.ova/],
  ];
  for (const [members, cause] of cases) await assert.rejects(open(members), cause);
  await writeOva(file, unsigned);
  fs.truncateSync(file, fs.statSync(file).size - 2048);
  await assert.rejects(open(), /truncated/i);
});

test('a packed disk that is called "-" is not read from standard input', async () => {
  const descriptor = `${ovaMembers({ "a.gz": one })["vm.ovf"]}`.replace("a.gz", "-");
  const members = { "vm.ovf": Buffer.from(descriptor), "-": gzipSync(one) };
  assert.deepEqual((await open(members)).texts, ["one"]);
});

test("a disk in an OVA cannot name a file of this machine", async () => {
  const descriptor = `${await vmdkOf("key", "monolithicFlat")}`;
  const thief = Buffer.from(descriptor.replace("made-flat.vmdk", at("made-flat.vmdk")));
  await assert.rejects(open(ovaMembers({ "a.vmdk": thief })), /its extent .* is not a .vmdk file/);
});
