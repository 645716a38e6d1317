import assert from "node:assert/strict";
import fs from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { gptHead, mbrHead } from "../../../brick/logical-unit/testing/disk-heads.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { listening } from "../../../control/notify/testing/receivers-io.ts";
import { run, runTool, startTool } from "../../../test/harness/run-tool-io.ts";
import { copyChecked } from "./checked-copy-io.ts";
import { driverOf, type ImageFormat, imageFormats } from "./image-checks.ts";
import { imageDrive, mapDrive } from "./qemu-img-io.ts";
import { landlockVersion } from "./sandbox-io.ts";
import { openSource, type SourceRequest } from "./source-io.ts";

const folder = fs.mkdtempSync(join(tmpdir(), "endisk-source-"));
after(() => fs.rmSync(folder, { recursive: true }));
const at = (name: string) => join(folder, name);

/** 1 MiB that can be compressed. */
const disk = Buffer.from(new Prng(1).fill(Buffer.alloc(768 * KiB)).toString("base64"));
disk.set(mbrHead(MiB));
fs.writeFileSync(at("disk"), disk);

async function open(file: string, more: Partial<SourceRequest> = {}) {
  await using held = new AsyncDisposableStack();
  const notes: string[] = [];
  const deps = { signal: new AbortController().signal, note: (text: string) => notes.push(text) };
  return { ...(await openSource(deps, { file, format: null, ...more }, held)), notes };
}

async function image(name: string, format: ImageFormat, options = ""): Promise<string> {
  const [path, more] = [at(`${name}.${format}`), options.match(/\S+/g) ?? []];
  await run("qemu-img", "convert", "-O", driverOf(format), ...more, at("disk"), path);
  return path;
}

/** The options of `qemu-img` for each way in which a format lays out its data. */
const variants: Record<ImageFormat, string[]> = {
  raw: [""],
  qcow2: ["", "-c", "-c -o compression_type=zstd,extended_l2=on", "-o preallocation=metadata"],
  vmdk: ["", "-o subformat=monolithicFlat", "-o subformat=twoGbMaxExtentSparse"],
  vhdx: ["-o block_size=1M"],
  vhd: ["-o force_size=on", "-o force_size=on,subformat=fixed"],
  vdi: [""],
};

test("an image of every format is accepted, and refused without its last KiB", async () => {
  for (const format of imageFormats) {
    for (const [nth, options] of variants[format].entries()) {
      const name = `${format}${nth}`;
      const path = await image(name, format, options);
      assert.equal((await open(path)).sizeBytes, MiB, name);
      const extent = fs.readdirSync(folder).find((file) => file.startsWith(`${name}-`));
      const cut = extent === undefined ? path : at(extent);
      fs.truncateSync(cut, fs.statSync(cut).size - KiB);
      await assert.rejects(open(path), /cut short|Could not open|damaged/, name);
    }
  }
  const { notes } = await open(at("vmdk1.vmdk"), { acceptLoss: true });
  assert.match(notes.join(), /vmdk1-flat.vmdk has 1047552 bytes, and needs at least 1048576/);
});

test("an image that cannot be read is named as the cause, and no wrong byte is", async () => {
  const path = await image("garbled", "qcow2", "-c");
  fs.writeFileSync(path, fs.readFileSync(path).fill(0xff, 512 * KiB, 640 * KiB));
  await using held = new AsyncDisposableStack();
  const deps = { signal: new AbortController().signal, note: () => {} };
  const source = await openSource(deps, { file: path, format: null }, held);
  const copy = { drive: source.drive, args: ["-n", "null-co://"] };
  await assert.rejects(copyChecked(deps, source, copy), /: the image cannot be read to its end/);
});

test("a qcow2 image with lazy refcounts is accepted after a crash, unless it is damaged", async () => {
  const path = at("lazy.qcow2");
  await run("qemu-img", "create", "-f", "qcow2", "-o", "lazy_refcounts=on", path, "4M");
  const crash = ["-c", "write -P 7 1M 2M", "-c", "flush", "-c", "sigraise 9", path];
  await runTool("qemu-io", crash);
  assert.equal((await runTool("qemu-img", ["check", path])).code, 2);
  assert.equal((await open(path)).dataBytes, 2 * MiB);
  const bytes = fs.readFileSync(path);
  const table = Number(bytes.readBigUInt64BE(Number(bytes.readBigUInt64BE(40))) & 0xffff_ffffn);
  // A reserved bit in the entry of the first cluster with data.
  bytes[table + 16 * 8 + 7]! |= 2;
  fs.writeFileSync(path, bytes);
  await assert.rejects(open(path), /it is damaged/);
});

test("a raw disk that ends inside a partition, a file system or a sector is refused", async () => {
  const path = at("short.raw");
  await run("mkfs.ext4", "-q", path, "4M");
  await open(path);
  fs.truncateSync(path, 2 * MiB);
  await assert.rejects(open(path), /ext4 file system ends at byte 4194304/);
  fs.writeFileSync(path, gptHead({ endBytes: MiB, diskBytes: 2 * MiB }));
  await assert.rejects(open(path, { format: "raw" }), /partition 1 ends at byte 1048576/);
  fs.writeFileSync(path, Buffer.alloc(1000, 1));
  await assert.rejects(open(path), /has 1000 bytes, and needs at least 1024/);
});

test("what looks like another format is taken for raw only with --format", async () => {
  await run("tar", "-cf", at("ova"), "-C", folder, "disk");
  const files = [at("ova"), await image("fixed", "vhd", "-o subformat=fixed")];
  for (const format of imageFormats) if (format !== "raw") files.push(await image("a", format));
  for (const bytes of [
    gzipSync(disk),
    zstdCompressSync(disk),
    ...files.map((file) => fs.readFileSync(file)),
  ]) {
    fs.writeFileSync(at("other.raw"), bytes);
    await assert.rejects(open(at("other.raw")), /file, not a raw disk/);
  }
  await open(at("other.raw"), { format: "raw" });
});

test("a VHD has the size in its footer, and is refused if it needs a parent", async () => {
  const path = await image("child", "vhd");
  const patch = (offset: number, value: number) => {
    const bytes = fs.readFileSync(path);
    bytes.fill(0, 64, 68).writeUInt32BE(value, offset);
    bytes.writeInt32BE(~bytes.subarray(0, 512).reduce((sum, byte) => sum + byte), 64);
    bytes.copy(bytes, bytes.length - 512, 0, 512);
    fs.writeFileSync(path, bytes);
  };
  patch(52, 2 * MiB);
  assert.equal((await open(path)).sizeBytes, 2 * MiB);
  patch(60, 4);
  await assert.rejects(open(path), /differences from a parent/);
});

/** Changes a file's bytes in place, or returns others. */
type Edit = (bytes: Buffer) => unknown;

const replaced = (text: string | RegExp, instead: string) => (bytes: Buffer) =>
  Buffer.from(bytes.toString("latin1").replace(text, instead), "latin1");
const embedded = (text: string | RegExp, instead: string) => (bytes: Buffer) =>
  replaced(text, instead)(bytes.subarray(512, 2048)).copy(bytes, 512);
const setting = (line: string) => ["#DDB", `#DDB\n${line}`] as const;
const parentId = "11111111-1111-4111-8111-111111111111";
const [flat, split] = ["-o subformat=monolithicFlat", "-o subformat=twoGbMaxExtentSparse"];
const fixed = "-o force_size=on,subformat=fixed";
const oneMiB = "-o block_size=1M";
const streamed = "-o subformat=streamOptimized";
/** QEMU puts a VHDX file's block table at 2 MiB, and the values of its metadata here. */
const vhdxValuesAt = 3 * MiB + 64 * KiB;

/** What a format can say that QEMU ignores, or does not explain. */
const unreadable: readonly (readonly [ImageFormat, options: string, Edit, refusal: RegExp])[] = [
  ["vmdk", "", embedded(...setting(`ddb.uuid.parent="${parentId}"`)), /parent .*clonemedium/],
  ["vmdk", "", embedded("parentCID=ffffffff", "parentCID=1234abcd"), /from a parent/],
  ["vmdk", flat, replaced(...setting('parentfilenamehint = "a.vmdk"')), /from a parent/],
  ["vmdk", flat, replaced(...setting('encryption.keySafe = "vmware:key"')), /is encrypted/],
  ["vmdk", flat, replaced(/RW .*\n/, "$&RW 2048 ZERO\n$&"), /leave out .*RW 2048 ZERO/],
  ["vmdk", flat, replaced(/RW (.*\n)/, "$&RDONLY $1"), /change RDONLY to RW/],
  ["vmdk", flat, replaced(/RW (.*\n)/, "$&NOACCESS $1"), /leave out .*NOACCESS/],
  ["vmdk", flat, replaced(/RW .*\n/, '$&RW 8 VMFSRDM "a.vmdk"\n'), /leave out .*VMFSRDM/],
  ["vmdk", flat, replaced(/RW .*\n/, "$&RW 0x800 ZERO\n"), /leave out .*0x800/],
  ["vmdk", flat, replaced(/RW .*\n/, `$&${"#".repeat(MiB)}\n$&`), /only the first MiB/],
  ["vmdk", flat, replaced("parentCID=", "parentCID = "), /needs the line parentCID=ffffffff/],
  ["vmdk", flat, replaced("-flat", "-fl\xe4t"), /name of an extent is not in UTF-8/],
  ["vmdk", streamed, (bytes) => bytes.writeBigInt64LE(-1n, 56), /cut short before its footer/],
  ["vmdk", flat, replaced("RW ", "\nRW "), /other extents \(2097152 bytes in 2\)/],
  ["vmdk", split, replaced("RW 2048", "RW 4096"), /states \(2097152 bytes in 1\)/],
  ["vmdk", "", embedded(/RW .*\n/, '$&RW 8 SPARSE "b.vmdk"\n'), /states \(\d+ bytes in 2\)/],
  ["vmdk", "", (bytes) => void bytes.fill(0, 512, 2048), /at most one extent/],
  ["vmdk", "", () => disk, /at most one extent/],
  ["vmdk", "", replaced("\n \r\n", "\n \n\0"), /copied as text/],
  ["vmdk", "", (bytes) => bytes.writeUInt32LE(1e6, 56), /cut short.* 512000004/],
  ["vmdk", "", (bytes) => bytes.writeUInt32LE(1e6, 512 * bytes.readUInt32LE(56)), /cut short/],
  ["vhd", "", (bytes) => bytes.writeUInt32BE(4, bytes.length - 452), /parent; .*Merge-VHD/],
  ["vhd", "", (bytes) => bytes.writeUInt32BE(4 * MiB, bytes.length - 460), /different disks/],
  ["vhd", fixed, (bytes) => bytes.subarray(512), /has 1048064 bytes of data/],
  ["vhdx", oneMiB, (bytes) => bytes.writeUInt32LE(2, vhdxValuesAt + 4), /parent; .*Merge-VHD/],
  ["vhdx", oneMiB, (bytes) => bytes.writeUInt32LE(4096, vhdxValuesAt + 32), /have 4096 bytes/],
  ["vhdx", oneMiB, (bytes) => bytes.subarray(0, 3.5 * MiB), /cut short inside its tables/],
  ["vdi", "", (bytes) => bytes.writeUInt32LE(4, 76), /parent; .*clonemedium/],
  ["vdi", "", (bytes) => bytes.writeUInt32LE(1, 424), /parent; .*clonemedium/],
  ["vdi", "", (bytes) => bytes.writeUInt32LE(512, 380), /extra bytes/],
];

async function edited(name: string, format: ImageFormat, options: string, edit: Edit) {
  const path = await image(name, format, options);
  const bytes = fs.readFileSync(path);
  const other = edit(bytes);
  fs.writeFileSync(path, Buffer.isBuffer(other) ? other : bytes);
  return path;
}

test("an image that QEMU would not read whole is refused, with the cause", async (t) => {
  for (const [nth, [format, options, edit, refusal]] of unreadable.entries()) {
    await t.test(`${format}: ${refusal.source}`, async () => {
      await assert.rejects(open(await edited(`odd${nth}`, format, options, edit)), refusal);
    });
  }
});

/** A writer that cannot seek names its grain directory only in a copy of the header at the end. */
function withFooter(bytes: Buffer): Buffer {
  const end = Buffer.alloc(3 * 512);
  const footerMarker = 3;
  end.writeUInt32LE(footerMarker, 12);
  bytes.copy(end, 512, 0, 512);
  bytes.writeBigInt64LE(-1n, 56);
  return Buffer.concat([bytes, end]);
}

test("the VMDK files that VirtualBox, ESXi and OVF tools write are accepted", async () => {
  const noParent = setting(`ddb.uuid.parent="${parentId.replaceAll(/\d/g, "0")}"`);
  const sound: readonly (readonly [string, Edit])[] = [
    ["", embedded(...noParent)],
    [streamed, embedded("RW ", "RDONLY ")],
    [streamed, withFooter],
    [flat, replaced(/^/, "\xef\xbb\xbf")],
    [flat, replaced("=ffffffff", "=FFFFFFFF # none")],
    [flat, replaced(/RW (\d+) /, "  RW\t$1\t")],
    [flat, replaced(/FLAT (".*") 0/, "VMFS $1")],
    [split, replaced(/\n/g, "\r\n")],
  ];
  for (const [nth, [options, edit]] of sound.entries()) {
    assert.equal((await open(await edited(`Büro ${nth}`, "vmdk", options, edit))).sizeBytes, MiB);
  }
});

test("an image that no volume could hold is refused before it is mapped", async () => {
  await run("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=2M", at("vast.qcow2"), "1E");
  await assert.rejects(open(at("vast.qcow2")), /a volume has at most 4PiB/);
});

test("a qcow2 image with stale refcounts is refused with the command that repairs it", async () => {
  const path = await edited(
    "stale",
    "qcow2",
    "",
    (bytes) => void bytes.fill(0, 128 * KiB, 192 * KiB),
  );
  await assert.rejects(open(path), /repair a copy with `qemu-img check -r all`/);
  await run("qemu-img", "check", "-r", "all", path);
  await open(path);
});

test("an image that another process may write is refused, also for one extent", async (t) => {
  const path = await image("busy", "vmdk", "-o subformat=monolithicFlat");
  const hold = async (how: string) => {
    const holder = startTool("sh", [
      "-c",
      `exec 3${how}"$0"; echo open; exec sleep 600`,
      at("busy-flat.vmdk"),
    ]);
    t.after(() => holder.process.kill());
    await holder.untilSaid(/open/);
    return holder.process.pid;
  };
  await hold("<");
  await open(path);
  const pid = await hold(">>");
  await assert.rejects(open(path), new RegExp(`busy-flat.vmdk is in use: process ${pid} `));
});

test("a download is checked like a file, and its failure has the reason but no secret", async () => {
  const bytes = fs.readFileSync(await image("web", "qcow2"));
  const server = createServer(({ url, headers, socket }, reply) => {
    if (!headers.authorization) return reply.writeHead(403).end("<h1>The link has expired</h1>");
    if (url === "/whole.img") return reply.end(bytes);
    reply.writeHead(200, { "content-length": url === "/huge.raw" ? 2 ** 52 : 2 * MiB });
    return reply.write(disk, () => socket.end());
  });
  const address = await listening(server);
  const get = (name: string) => open(`http://ada:pw@${address}/${name}`);
  assert.equal((await get("whole.img")).sizeBytes, MiB);
  await assert.rejects(get("half.raw"), /copying http:\/\/127.* failed after .*other side closed/);
  await assert.rejects(get("huge.raw"), /needs 4PiB of space, and .* has .* free/);
  await assert.rejects(
    open(`http://${address}/a.raw?key=1`),
    /a\.raw to .*HTTP 403 The link has expired$/,
  );
  server.close().closeAllConnections();
  await assert.rejects(open(`https://${address}/a.raw`), /fetch failed: connect ECONNREFUSED/);
});

test("a download for an encrypted volume lies in memory, or is refused", async (t) => {
  const server = createServer((_, reply) => reply.end(disk));
  t.after(() => server.close().closeAllConnections());
  const file = `http://${await listening(server)}/a.raw`;
  await using held = new AsyncDisposableStack();
  const deps = { signal: new AbortController().signal, note: () => {} };
  const { drive } = await openSource(deps, { file, format: null, isSecret: true }, held);
  assert.match(
    fs.readlinkSync(`/proc/self/fd/${drive.sandbox!.imageFd}`),
    /^\/dev\/shm\/.*deleted/,
  );
  t.mock.method(process, "availableMemory", () => MiB);
  await assert.rejects(open(file, { isSecret: true }), /does not fit.*import that file/);
});

/** Root hands QEMU to another user only with CAP_DAC_READ_SEARCH. */
const canChangeUser = /^CapEff:.*[4-7c-f]$/m.test(fs.readFileSync("/proc/self/status", "utf8"));
const withLandlock = { skip: landlockVersion() < 1 && "this kernel has no Landlock" };

test(
  "no program that opens an image reaches a private file or a token",
  withLandlock,
  async (t) => {
    const [bin, secret] = [at("bin"), at("cluster.secret")];
    fs.mkdirSync(bin);
    fs.writeFileSync(secret, "mine", { mode: 0o600 });
    const deeds = [`cat ${secret}`, `echo >>${secret}`, `echo >${at("new")}`, "printenv END_TOKEN"];
    // Only another user is kept from a file's mode.
    if (canChangeUser) deeds.push(`chmod 600 ${secret}`);
    const tries = deeds.map((deed) => `said=$( (${deed}) 2>&1) && could="$could, ${deed}"`);
    const standIn = `#!/bin/sh
    ${tries.join("\n")}
    [ -n "$could" ] && [ "$1" != --version ] && echo "could$could" >&2 && exit 9
    : <>/dev/null
    [ "$1" = convert ] || exec /usr/bin/\${0##*/} "$@"`;
    for (const name of ["qemu-img", "qemu-nbd"])
      fs.writeFileSync(join(bin, name), standIn, { mode: 0o755 });
    const path = await image("confined", "vmdk", split);
    fs.chmodSync(path, 0o600);
    // A child does not inherit a mock of `process.env`.
    const { PATH } = process.env;
    t.after(() => void Object.assign(process.env, { PATH }));
    Object.assign(process.env, { PATH: `${bin}:${PATH}`, END_TOKEN: "mine" });
    await assert.rejects(mapDrive({}, imageDrive(path, "vmdk")), {
      message: `qemu-img map failed: could, ${deeds.join(", ")}`,
    });
    await using held = new AsyncDisposableStack();
    const deps = { signal: new AbortController().signal, note: () => {} };
    const source = await openSource(deps, { file: path, format: null }, held);
    await copyChecked({}, source, { drive: source.drive, args: [] });
  },
);

test("no program that parses an image has the network, with root or without", async (t) => {
  const bin = at("offline");
  fs.mkdirSync(bin);
  const listener = createServer();
  t.after(() => listener.close());
  const place = (await listening(listener)).replace(":", "/");
  // The program that writes the volume gets the image's raw bytes, and not its name.
  const standIn = `#!/bin/bash
    for kind in tcp udp; do said=$( (: <>/dev/$kind/${place}) 2>&1) && could+=" $kind"; done
    [[ $could && $* = *offline.qcow2* ]] && echo "could$could" >&2 && exit 9
    [ "$1" = convert ] || exec /usr/bin/\${0##*/} "$@"`;
  for (const name of ["qemu-img", "qemu-nbd"])
    fs.writeFileSync(join(bin, name), standIn, { mode: 0o755 });
  const file = await image("offline", "qcow2");
  for (const shared of [folder, bin, file]) fs.chmodSync(shared, 0o755);
  const script = `import assert from "node:assert/strict";
    import { copyChecked } from "${import.meta.resolve("./checked-copy-io.ts")}";
    import { imageDrive, mapDrive } from "${import.meta.resolve("./qemu-img-io.ts")}";
    import { openSource } from "${import.meta.resolve("./source-io.ts")}";
    const [, file, uid] = process.argv;
    process.env.PATH = "${bin}:" + process.env.PATH;
    process.setuid(Number(uid));
    await assert.rejects(mapDrive({}, imageDrive(file, "qcow2")), /could tcp udp/);
    await using held = new AsyncDisposableStack();
    const source = await openSource({ note() {} }, { file, format: null }, held);
    await copyChecked({}, source, { drive: source.drive, args: [] });`;
  for (const uid of canChangeUser ? [0, 65534] : [process.getuid!()]) {
    await run(process.execPath, "--input-type=module", "-e", script, file, String(uid));
  }
});

test("root keeps QEMU if a file server refuses others an extent or TMPDIR", async (t) => {
  if (!canChangeUser) return t.skip("only root can change the user");
  const [bin, path] = [at("server"), await image("served", "vmdk", flat)];
  fs.mkdirSync(bin);
  fs.chmodSync(folder, 0o755);
  const { PATH } = process.env;
  t.after(() => void Object.assign(process.env, { PATH }));
  process.env.PATH = `${bin}:${PATH}`;
  const notesWith = async (extentMode: number, secretMode: string) => {
    // A file server goes by the modes, whatever capabilities its client has.
    const standIn = `#!/bin/bash
    [ -f /dev/fd/3 ] && chmod ${secretMode} /dev/fd/3
    exec /usr/bin/setpriv "\${@/#--ambient-caps=+/--ambient-caps=-}"`;
    fs.writeFileSync(join(bin, "setpriv"), standIn, { mode: 0o755 });
    for (const name of fs.globSync(at("*.vmdk"))) fs.chmodSync(name, 0o644);
    fs.chmodSync(at("served-flat.vmdk"), extentMode);
    return (await open(path)).notes.join();
  };
  assert.doesNotMatch(await notesWith(0o644, "644"), /runs as root/);
  assert.match(await notesWith(0o600, "644"), /runs as root/);
  assert.match(await notesWith(0o644, "600"), /runs as root/);
});

test("an https URL is fetched through HTTPS_PROXY", async (t) => {
  const asked: unknown[] = [];
  const proxy = createServer().on("connect", ({ url }, socket) => {
    asked.push(url);
    socket.end("HTTP/1.1 403 Forbidden\r\n\r\n");
  });
  t.after(() => proxy.close().closeAllConnections());
  const address = await listening(proxy);
  t.mock.property(process, "env", { HTTPS_PROXY: address });
  await assert.rejects(open(`https://${address}/a.raw`), /fetch failed/);
  assert.deepEqual(asked, [address]);
});
