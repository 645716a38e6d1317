import { randomBytes } from "node:crypto";
import { memorySecrets } from "../../brick/crypt/testing/memory-secrets.ts";
import { openRealPlatform } from "../../brick/platform/linux/platform-io.ts";
import type { Message, Network } from "../../brick/platform/platform.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { grainBytes, KiB, MiB } from "../../brick/sizes.ts";
import { type BrickNode, type NodeOptions, openBrickNode } from "../../control/node/brick-node.ts";
import { noSiteNetwork } from "../sim/platform/no-site-network.ts";

/** The one-brick cluster whose data folder is kept as a reference for the on-disk formats. */

export const volumeName = "golden";
const volumeBytes = 64 * MiB;
const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 1, uuid: "ab".repeat(16) };

/** The test data. The first part is written before a clean stop, the rest before a kill. */
export const pieces = Array.from({ length: 24 }, (_, index) => ({
  life: index < 16 ? 1 : 2,
  offsetBytes: index * 3 * grainBytes,
  bytes: new Prng(1000 + index).fill(Buffer.alloc([32 * KiB, grainBytes][index % 16] ?? 2 * KiB)),
}));

/** A network in which the brick can send messages only to itself. */
function loopback(): Network & { boot: number } {
  let receive: (from: number, message: Message) => void = () => {};
  return {
    boot: 0,
    send(to, message) {
      if (to !== identity.brick) return;
      const received = { ...message, boot: this.boot, body: [Buffer.concat(message.body)] };
      setImmediate(() => receive(identity.brick, received));
    },
    onMessage: (receiver) => {
      receive = receiver;
    },
    setPeers: () => {},
  };
}

const masterKey = Buffer.alloc(32, 1);

/** Opens the reference brick. `more` overrides its options. */
export async function openGolden(
  dataFolder: string,
  more: Partial<NodeOptions> = {},
): Promise<BrickNode> {
  const network = loopback();
  const platform = await openRealPlatform({ dataFolder, network, log: () => {} });
  return openBrickNode(platform, {
    siteNetwork: noSiteNetwork,
    self: identity.brick,
    capacityBytes: 16 * MiB,
    segmentBytes: 128 * KiB,
    identity,
    addresses: { peer: "127.0.0.1:1", portal: "127.0.0.1:2", api: "127.0.0.1:3" },
    bootstrap: { shardCount: 2, shardSpan: 2 },
    keys: { masterKey, secrets: memorySecrets(), random: (bytes) => randomBytes(bytes) },
    inquiries: {
      ask: () => Promise.resolve(null),
      onQuestion: () => {},
      retransmitting: () => [],
      probe: async () => null,
      isOpen: async () => true,
    },
    restart: () => platform.crash("it has no peers, so it cannot be an older copy"),
    refuse: (why) => platform.crash(why),
    onStoreOpen: (boot) => {
      network.boot = boot;
    },
    ...more,
  });
}

/** Waits until the volume can be served here. */
export async function goldenVolume(node: BrickNode, name = volumeName) {
  for (;;) {
    const volume = node.volumes.open(name);
    if (volume !== undefined && (await volume.read(0, 512)).ok) return volume;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

export async function makeVolume(
  node: BrickNode,
  name = volumeName,
  uuid = "cd".repeat(16),
): Promise<void> {
  for (;;) {
    const result = await node.control.submit({
      type: "createVolume",
      name,
      uuid,
      sizeBytes: volumeBytes,
      copies: 1,
      degradedWrites: true,
    });
    if (result.ok) return;
    if (result.fault.code !== "unavailable") throw new Error(result.fault.message);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
