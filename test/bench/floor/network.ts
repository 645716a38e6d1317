import type { Command } from "commander";
import { openNetwork, type RealNetwork } from "../../../brick/rpc/network-io.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";

/**
 * Measures the CPU cost of moving data between two bricks, with and without encryption. The two
 * variants alternate, so that other load on the machine affects both equally.
 */

const messageSizes = [4 * KiB, 64 * KiB, MiB];
const inFlight = 8;
/** Bytes moved in one measurement. */
const turnBytes = 64 * MiB;
const messagesMax = 16_384;
const turns = 6;
const answer = Buffer.alloc(32);

export function addNetwork(bench: Command): void {
  bench
    .command("network")
    .description("Measure what it costs to move data between two bricks, encrypted and not")
    .action(async () => {
      const plain = await openPair(false);
      const encrypted = await openPair(true);
      const rows: string[][] = [];
      for (const bytes of messageSizes) {
        const costs = { plain: [] as number[], encrypted: [] as number[] };
        for (let turn = 0; turn < turns; turn += 1) {
          costs.plain.push(await plain.move(bytes));
          costs.encrypted.push(await encrypted.move(bytes));
        }
        const [without, with_] = [Math.min(...costs.plain), Math.min(...costs.encrypted)];
        const ratio = `${(with_ / without).toFixed(1)}x`;
        rows.push([`${bytes / KiB} KiB`, without.toFixed(2), with_.toFixed(2), ratio]);
      }
      const heads = ["CPU of both ends, ms/MB", "not encrypted", "encrypted", ""];
      process.stdout.write(`${table(heads, rows)}\n`);
      await Promise.all([plain.close(), encrypted.close()]);
    });
}

interface Pair {
  /** Moves data in messages of that size, and returns the milliseconds of CPU for each MB. */
  move(messageBytes: number): Promise<number>;
  close(): Promise<void>;
}

async function openPair(encrypt: boolean): Promise<Pair> {
  const cluster = { clusterId: "bench", secret: Buffer.alloc(32, 1), encrypt };
  const brick = (self: number): Promise<RealNetwork> =>
    openNetwork({ ...cluster, self, boot: 1, listen: "127.0.0.1:0", log: console.error });
  const [sender, receiver] = [await brick(1), await brick(2)];
  sender.setPeers(new Map([[2, receiver.address]]));
  const reply = { type: 1, request: 0, reply: true, boot: 1, body: [answer] };
  receiver.onMessage((from, message) => {
    message.release?.();
    receiver.send(from, reply);
  });
  let answered = () => {};
  sender.onMessage(() => answered());

  /** Sends `count` messages and resolves once all are answered. */
  const exchange = (body: Buffer[], count: number) =>
    new Promise<void>((resolve) => {
      let [sent, open] = [0, 0];
      const sendNext = () => {
        for (; open < inFlight && sent < count; sent += 1, open += 1) {
          // Send the body without a checksum, as for a chunk, which is verified by its hash.
          const message = { type: 1, request: 0, reply: false, boot: 1, body, sealedParts: 1 };
          sender.send(2, message);
        }
      };
      answered = () => {
        open -= 1;
        if (sent === count && open === 0) resolve();
        else sendNext();
      };
      sendNext();
    });

  return {
    move: async (messageBytes) => {
      const body = [answer, Buffer.alloc(messageBytes, 7)];
      await exchange(body, 1);
      const count = Math.min(messagesMax, turnBytes / messageBytes);
      const before = process.cpuUsage();
      await exchange(body, count);
      const { user, system } = process.cpuUsage(before);
      return (user + system) / 1000 / ((count * messageBytes) / 1e6);
    },
    close: async () => {
      await Promise.all([sender.close(), receiver.close()]);
    },
  };
}
