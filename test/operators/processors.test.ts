import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { memoryBytesDefault, memoryRuntime } from "../../brick/memory/memory-budget.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { MiB } from "../../brick/sizes.ts";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { unpackPackages } from "../../tools/packaging/debian-archive.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { root as checkout } from "../tiers/tiers.ts";
import { buildPackage, debianLibraries } from "./packages-io.ts";

/**
 * A brick from the package serves a disk on processors for which RocksDB's npm package has no
 * binary. QEMU emulates them, in a root that has nothing but the package and the libraries of
 * Debian 13. Emulation shows nothing about the memory ordering of real arm64 processors.
 */

const folder = fs.mkdtempSync(join(tmpdir(), "endisk-processors-"));
after(() => fs.rmSync(folder, { recursive: true }));
const patience = { timeoutMs: 180_000 };
const run = (program: string, ...args: string[]) => outputOf(runProgram, program, args, patience);
const endiskHere = join(checkout, "tools/bin/endisk");

const processors = [
  { name: "arm64", arch: "arm64", node: "arm64", field: "Depends", qemu: ["qemu-aarch64-static"] },
  {
    name: "x86-64 without AVX2",
    arch: "amd64",
    node: "x64",
    field: "Recommends",
    qemu: ["qemu-x86_64-static", "-cpu", "Nehalem"],
  },
] as const;
type Processor = (typeof processors)[number];

const installed = "/usr/lib/endisk/package";

/** The program and arguments that run the package's Node.js under emulation, in `root`. */
function emulatedNode(
  root: string,
  { node, qemu }: Processor,
  ...args: string[]
): [string, string[]] {
  const script =
    'mount --rbind /proc "$0/proc"; mount --rbind /dev "$0/dev"; exec chroot "$0" "$@"';
  const emulator = [`/${qemu[0]}`, ...qemu.slice(1)];
  const program = `${installed}/node_modules/node-linux-${node}/bin/node`;
  return ["unshare", ["--mount", "sh", "-ec", script, root, ...emulator, program, ...args]];
}

/** Like `emulatedNode`, for the package's `endisk`. */
function emulated(root: string, processor: Processor, ...args: string[]): [string, string[]] {
  // Without these flags a brick executes itself again, which would leave the emulator.
  const { nodeFlags } = memoryRuntime(memoryBytesDefault);
  return emulatedNode(
    root,
    processor,
    ...nodeFlags,
    `${installed}/tools/endisk/endisk.js`,
    ...args,
  );
}

/** Node's arguments to encrypt, hash and code a chunk with the END in `from`, and print a hash. */
function kernelArguments(from: string, ending: "js" | "ts"): string[] {
  const script = `
    import { cutChunk } from "${from}/brick/chunk/fragment.${ending}";
    import { chunkKey } from "${from}/brick/chunk/key.${ending}";
    import { openSslCipher, Xts } from "${from}/brick/crypt/xts.${ending}";
    const chunk = new Xts(Buffer.alloc(64, "key"), openSslCipher).encrypt(3, [Buffer.alloc(65536)]);
    console.log(chunkKey(cutChunk(chunkKey(chunk), chunk, 4, 7)).toString("hex"));`;
  return ["--input-type=module", "--eval", script];
}

/** Runs `act` while the brick serves, and then kills it: the next one has to recover its logs. */
async function withBrick(command: [string, string[]], api: string, act: (pid: number) => unknown) {
  const brick = spawn(...command, { stdio: ["ignore", "pipe", "pipe"] });
  let log = "";
  for (const stream of [brick.stdout, brick.stderr]) {
    stream.on("data", (text) => {
      log += text;
    });
  }
  try {
    const untilMs = performance.now() + patience.timeoutMs;
    while (!(await fetch(`http://${api}/health`).catch(() => null))?.ok) {
      const isAlive = brick.exitCode === null && brick.signalCode === null;
      assert.ok(isAlive && performance.now() < untilMs, `the brick does not serve:\n${log}`);
      await sleep(200);
    }
    await act(brick.pid!);
  } finally {
    // Under qemu-x86_64 7.2 with this processor, any signal that Node.js handles crashes it.
    await endProcess(brick, "SIGKILL");
  }
}

for (const processor of processors) {
  test(`on ${processor.name}, a brick of the package takes over a disk, and hands it back`, async () => {
    const { arch, field, qemu } = processor;
    const root = join(folder, arch);
    const deb = await buildPackage(folder, arch);
    const named = await run("dpkg-deb", "--field", deb, field);
    const rocks = /librocksdb[\d.]+/.exec(named)![0];
    unpackPackages(root, arch, [...debianLibraries, rocks]);
    await run("dpkg-deb", "--extract", deb, root);
    fs.copyFileSync(`/usr/bin/${qemu[0]}`, join(root, qemu[0]));

    const [listen, portal, api] = (await Promise.all([0, 1, 2].map(() => freePort()))).map(
      (port) => `127.0.0.1:${port}`,
    ) as [string, string, string];
    // The brick finds its keys at the same path inside the root and outside.
    const keys = join(folder, `keys-${arch}`);
    fs.mkdirSync(join(root, keys), { recursive: true });
    fs.symlinkSync(join(root, keys), keys);
    process.env.ENDISK_KEYS = keys;
    const here = ["--data", join(root, "brick")];
    const addresses = ["--listen", listen, "--portal", portal, "--api", api];
    await run(endiskHere, "init", ...here, ...addresses, "--capacity", "1GiB");
    const images = [1, 2].map((seed) => {
      const path = join(folder, `${seed}.raw`);
      fs.writeFileSync(path, new Prng(seed).fill(Buffer.alloc(8 * MiB)));
      return path;
    });
    const write = (at: number) =>
      run(endiskHere, "volume", "import", `disk${at}`, images[at]!, "--copies", "1", ...here);
    const compare = (at: number) =>
      run("qemu-img", "compare", images[at]!, `iscsi://${portal}/iqn.2026-11.endisk:disk${at}/0`);

    // The disk moves between processors, as a virtual machine does whose type is changed.
    const native: [string, string[]] = [endiskHere, ["brick", ...here]];
    await withBrick(native, api, () => write(0));
    const there = ["--data", "/brick", "--memory", `${memoryBytesDefault}`];
    await withBrick(emulated(root, processor, "brick", ...there), api, async (pid) => {
      assert.equal(fs.readlinkSync(`/proc/${pid}/exe`), join(root, qemu[0]));
      assert.match(fs.readFileSync(`/proc/${pid}/maps`, "utf8"), /\/librocksdb\.so\./);
      await write(1);
      for (const at of [0, 1]) await compare(at);
    });
    await withBrick(native, api, () => compare(1));
  });

  test(`on ${processor.name}, encryption, hashes and codes give the same bytes`, async () => {
    const root = join(folder, processor.arch);
    const [program, args] = emulatedNode(root, processor, ...kernelArguments(installed, "js"));
    const expected = await run(process.execPath, ...kernelArguments(checkout, "ts"));
    assert.match(expected, /^[0-9a-f]{64}/);
    assert.equal(await run(program, ...args), expected);
  });
}

test("without Debian's RocksDB, a brick names the package to install", async () => {
  const root = join(folder, "amd64");
  for (const path of fs.globSync(`${root}/usr/lib/**/librocksdb.so*`)) fs.rmSync(path);
  const brick = emulated(root, processors[1], "brick", "--data", "/brick");
  const { exit, stderr } = await runProgram(...brick, patience);
  assert.match(stderr, / with avx2, .*; run: apt install librocksdb9\.10$/m);
  assert.equal(exit, 1);
});
