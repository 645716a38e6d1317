import { createHmac } from "node:crypto";
import { assert } from "../assert.ts";

/**
 * Bricks cannot all change the cluster's secret in the same instant. So during a rotation a brick
 * holds two: the current one and the next. Other bricks may prove either of them.
 */

export const clusterSecretBytes = 32;
export const secretIdDigits = 16;

/** Identifies a secret in hex digits, without revealing it. */
export function secretIdOf(secret: Buffer): string {
  const digest = createHmac("sha256", secret).update("endisk secret id 1").digest("hex");
  return digest.slice(0, secretIdDigits);
}

export interface HeldSecrets {
  readonly secret: Buffer;
  readonly nextSecret: Buffer | null;
}

/** Replaces one secret's file atomically and durably. Null removes the file. */
export type WriteSecret = (which: keyof HeldSecrets, secret: Buffer | null) => Promise<void>;

/** The secrets of one brick. The caller must make only one change at a time. */
export class ClusterSecrets {
  /** Called after each change. */
  onChange: (held: HeldSecrets) => void = () => {};
  #held: HeldSecrets;
  readonly #write: WriteSecret;

  constructor(held: HeldSecrets, write: WriteSecret) {
    this.#held = held;
    this.#write = write;
  }

  get held(): HeldSecrets {
    return this.#held;
  }

  get current(): Buffer {
    return this.#held.secret;
  }

  /** The id of the next secret, or null if there is none. */
  get nextId(): string | null {
    return this.#held.nextSecret && secretIdOf(this.#held.nextSecret);
  }

  /** The next secret if it has this id, and otherwise the current one. */
  withId(id: string): Buffer {
    return id === this.nextId ? this.#held.nextSecret! : this.current;
  }

  async setNext(nextSecret: Buffer | null): Promise<void> {
    await this.#write("nextSecret", nextSecret);
    this.#hold({ secret: this.current, nextSecret });
  }

  /** Makes the next secret the current one, and forgets the old one. */
  async promote(): Promise<void> {
    const { nextSecret } = this.#held;
    assert(nextSecret !== null);
    // The order matters: after a power cut, one of the two files must have the new secret.
    await this.#write("secret", nextSecret);
    this.#hold({ secret: nextSecret, nextSecret });
    await this.setNext(null);
  }

  #hold(held: HeldSecrets): void {
    this.#held = held;
    this.onChange(held);
  }
}
