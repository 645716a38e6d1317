import { createSocket } from "node:dgram";
import { once } from "node:events";
import net from "node:net";
import { Prng } from "../../brick/platform/prng.ts";
import { parseAddress } from "../../brick/rpc/address.ts";
import { MiB } from "../../brick/sizes.ts";

/** The most that one direction of a connection has on the link. Then the sender has to wait. */
const inFlightBytesMax = 8 * MiB;

/**
 * A long link on loopback. It delays TCP and UDP, and drops UDP packets. What it has taken arrives
 * even if the sender dies, as on a real link.
 */
export class LinkProxy {
  /** One way. */
  delayMs: number;
  lossChance: number;
  /** Nothing that enters the link arrives, and connections stay silent. */
  isCut = false;
  /** The bytes that have entered the link, in both directions. */
  readonly carried = { tcpBytes: 0, udpBytes: 0, droppedPackets: 0 };
  readonly #prng = new Prng(1);
  readonly #open = new Set<{ close(): void }>();
  /** What is on the link, in the order of its arrival. */
  readonly #flying: { readonly dueMs: number; readonly arrive: () => void }[] = [];
  #timer: NodeJS.Timeout | null = null;

  constructor({ delayMs, lossChance = 0 }: { delayMs: number; lossChance?: number }) {
    this.delayMs = delayMs;
    this.lossChance = lossChance;
  }

  /** Passes on what is sent to `from` to the address `to`. Both are IPv4. */
  async forward(from: string, to: string): Promise<void> {
    const [near, far] = [parseAddress(from), parseAddress(to)];
    const server = net.createServer({ allowHalfOpen: true, noDelay: true }, (caller) => {
      const called = net.connect({ ...far, allowHalfOpen: true, noDelay: true });
      this.#carry(caller, called);
      this.#carry(called, caller);
    });
    await once(server.listen(near), "listening");
    this.#open.add(server);
    const packets = createSocket({ type: "udp4", recvBufferSize: 4 * MiB });
    packets.on("message", (packet) => {
      this.carried.udpBytes += packet.length;
      if (this.#prng.chance(this.lossChance)) this.carried.droppedPackets += 1;
      else this.#fly(() => packets.send(packet, far.port, far.host, () => {}));
    });
    await once(packets.bind(near.port, near.host), "listening");
    this.#open.add(packets);
  }

  close(): void {
    this.isCut = true;
    this.#flying.length = 0;
    clearTimeout(this.#timer ?? undefined);
    for (const open of this.#open) open.close();
    this.#open.clear();
  }

  #carry(from: net.Socket, to: net.Socket): void {
    let inFlightBytes = 0;
    this.#open.add({ close: () => from.destroy() });
    from.on("data", (bytes: Buffer) => {
      this.carried.tcpBytes += bytes.length;
      inFlightBytes += bytes.length;
      // A stream must not go on after a gap, so a cut ends this direction for good.
      if (this.isCut) inFlightBytes = Number.POSITIVE_INFINITY;
      if (inFlightBytes > inFlightBytesMax) from.pause();
      const arrived = () => {
        inFlightBytes -= bytes.length;
        if (inFlightBytes <= inFlightBytesMax) from.resume();
      };
      this.#fly(() => to.write(bytes, arrived));
    });
    from.on("end", () => this.#fly(() => to.end()));
    from.on("error", () => this.#fly(() => to.destroySoon()));
  }

  #fly(arrive: () => void): void {
    if (this.isCut) return;
    this.#flying.push({ dueMs: performance.now() + this.delayMs, arrive });
    this.#timer ??= setTimeout(() => this.#deliver(), this.delayMs);
  }

  #deliver(): void {
    const nowMs = performance.now();
    const dueCount = this.#flying.findIndex(({ dueMs }) => dueMs > nowMs);
    for (const { arrive } of this.#flying.splice(0, dueCount < 0 ? Infinity : dueCount)) arrive();
    const [next] = this.#flying;
    this.#timer = next ? setTimeout(() => this.#deliver(), next.dueMs - nowMs) : null;
  }
}
