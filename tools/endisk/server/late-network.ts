import type { Inquiries, Message, Network } from "../../../brick/platform/platform.ts";
import type { RealNetwork } from "../../../brick/rpc/network-io.ts";
import type { LinkFinding, Paths } from "../../../brick/rpc/paths.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { RealPaths } from "./paths-io.ts";

/**
 * Stands in for the real network, which can be opened only once the brick has its boot number.
 * Until `attach`, it drops all messages and remembers the handlers.
 */
export class LateNetwork implements Network, Inquiries, Paths {
  #network: RealNetwork | null = null;
  #paths: Paths | null = null;
  #receiver: ((from: BrickNumber, message: Message) => void) | null = null;
  #peers: ReadonlyMap<BrickNumber, string> | null = null;
  #answer: Parameters<Inquiries["onQuestion"]>[0] | null = null;

  attach(network: RealNetwork): void {
    this.#paths = new RealPaths(network);
    this.#network = network;
    if (this.#answer !== null) network.onQuestion(this.#answer);
    if (this.#receiver !== null) network.onMessage(this.#receiver);
    if (this.#peers !== null) network.setPeers(this.#peers);
  }

  send(to: BrickNumber, message: Message): void {
    this.#network?.send(to, message);
  }

  onMessage(receiver: (from: BrickNumber, message: Message) => void): void {
    this.#receiver = receiver;
    this.#network?.onMessage(receiver);
  }

  ask(...question: Parameters<Inquiries["ask"]>): Promise<Buffer | null> {
    return this.#network?.ask(...question) ?? Promise.resolve(null);
  }

  onQuestion(answer: Parameters<Inquiries["onQuestion"]>[0]): void {
    this.#answer = answer;
    this.#network?.onQuestion(answer);
  }

  isDisconnected(peer: BrickNumber): boolean {
    return this.#network?.isDisconnected?.(peer) === true;
  }

  retransmitting(): BrickNumber[] {
    return this.#paths?.retransmitting() ?? [];
  }

  probe(...probe: Parameters<Paths["probe"]>): Promise<LinkFinding> {
    return this.#paths?.probe(...probe) ?? Promise.resolve(null);
  }

  isOpen(address: string): Promise<boolean> {
    return this.#paths?.isOpen(address) ?? Promise.resolve(true);
  }

  flush(): void {
    this.#network?.flush?.();
  }

  setPeers(peers: ReadonlyMap<BrickNumber, string>): void {
    this.#peers = peers;
    this.#network?.setPeers(peers);
  }
}
