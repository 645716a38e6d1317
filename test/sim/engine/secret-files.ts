import {
  ClusterSecrets,
  type HeldSecrets,
  secretIdOf,
} from "../../../brick/crypt/cluster-secrets.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { DiskError } from "../../../brick/platform/platform.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { SimPlatform, SimWorld } from "../platform/sim-platform.ts";

export const firstSecret = Buffer.alloc(32, 7);
const writeMs = 2;

/** The files with the cluster's secrets in each brick's folder. They lie outside its store. */
export class SecretFiles {
  /** Bricks at which every write fails. */
  readonly failing = new Set<BrickNumber>();
  readonly #world: SimWorld;
  readonly #folders = new Map<BrickNumber, HeldSecrets>();

  constructor(world: SimWorld) {
    this.#world = world;
  }

  of(brick: BrickNumber): HeldSecrets {
    return this.#folders.get(brick) ?? { secret: firstSecret, nextSecret: null };
  }

  /** Writes cluster.secret, as a join or an operator does. */
  give(brick: BrickNumber, secret: Buffer): void {
    this.#folders.set(brick, { ...this.of(brick), secret });
  }

  /** The secrets of a starting brick. The power may fail before and after each write. */
  open(brick: BrickNumber, { clock, network }: SimPlatform): ClusterSecrets {
    const secrets = new ClusterSecrets(this.of(brick), async (which, secret) => {
      this.#world.onChange?.(brick, `before the file of ${which}`);
      await pauseFor(clock, writeMs);
      if (this.failing.has(brick)) throw new DiskError("ENOSPC", "no space left on device");
      this.#folders.set(brick, { ...this.of(brick), [which]: secret });
      this.#world.onChange?.(brick, `after the file of ${which}`);
      await pauseFor(clock, writeMs);
    });
    secrets.onChange = ({ secret, nextSecret }) =>
      network.useSecrets([secret, nextSecret ?? secret].map(secretIdOf));
    secrets.onChange(secrets.held);
    return secrets;
  }
}
