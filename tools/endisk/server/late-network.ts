import type { Inquiries, Message, Network } from "../../../brick/platform/platform.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

/**
 * Stands in for the real network, which can be opened only once the brick has its boot number.
 * Until `attach`, it drops all messages and remembers the handlers.
 */
export class LateNetwork implements Network, Inquiries {
  #network: (Network & Inquiries) | null = null;
  #receiver: ((from: BrickNumber, message: Message) => void) | null = null;
  #peers: ReadonlyMap<BrickNumber, string> | null = null;
  #answer: Parameters<Inquiries["onQuestion"]>[0] | null = null;

  attach(network: Network & Inquiries): void {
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

  setPeers(peers: ReadonlyMap<BrickNumber, string>): void {
    this.#peers = peers;
    this.#network?.setPeers(peers);
  }
}
