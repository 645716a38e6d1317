import type { Clock } from "../host/host.ts";

/** Notices when this brick's gateways last served initiators, by polling a byte counter. */
export class ServedWatch {
  readonly #clock: Clock;
  readonly #servedBytes: () => number;
  #bytes = 0;
  #atMs = Number.NEGATIVE_INFINITY;

  /** `servedBytes`: total bytes read and written for initiators. */
  constructor(clock: Clock, servedBytes: () => number) {
    this.#clock = clock;
    this.#servedBytes = servedBytes;
  }

  /** When a poll last saw the counter change. The I/O happened since the poll before that one. */
  lastServedMs(): number {
    const bytes = this.#servedBytes();
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#atMs = this.#clock.nowMs();
    }
    return this.#atMs;
  }
}
