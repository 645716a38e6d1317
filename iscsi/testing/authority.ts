import type { VolumeDirectory } from "../../brick/volume/volume.ts";
import type { Authority, Caller, Proof, TargetView } from "../login/authority.ts";
import { openAuthority } from "../login/open-authority.ts";

/**
 * An authority that tests can change. By default every initiator may use every volume of the
 * directory. Call `changed` to notify the portal.
 */
export class TestAuthority implements Authority {
  readonly #open: Authority;
  readonly #listeners = new Set<() => void>();
  /** Additional targets, by name. Each volume also has a target of its own. */
  readonly extraTargets = new Map<string, TargetView>();
  /** Targets that nobody may use, by name. */
  readonly forbidden = new Set<string>();
  /** How initiators must authenticate, by name. */
  readonly proofs = new Map<string, Proof>();
  /** How initiators that are not in `proofs` must authenticate. */
  proofOfOthers: Proof = { method: "none" };
  /** Initiator ports that used deleted volumes, each as "PORT VOLUME_NAME". */
  readonly orphans = new Set<string>();
  redirectTo: { address: string } | null = null;
  ready = true;

  constructor(directory: VolumeDirectory) {
    this.#open = openAuthority(directory);
  }

  isReady(): boolean {
    return this.ready;
  }

  catchUp(done: (isCurrent: boolean) => void): void {
    done(true);
  }

  targets(caller: Caller): TargetView[] {
    const all = [...this.#open.targets(caller), ...this.extraTargets.values()];
    return all.filter(({ name }) => !this.forbidden.has(name));
  }

  target(caller: Caller, targetName: string): TargetView | "absent" | "forbidden" {
    if (this.forbidden.has(targetName)) return "forbidden";
    return this.extraTargets.get(targetName) ?? this.#open.target(caller, targetName);
  }

  proof({ initiatorName }: Caller, _targetName: string | null): Proof {
    return this.proofs.get(initiatorName) ?? this.proofOfOthers;
  }

  isOrphaned(initiatorPort: string, volumeName: string): boolean {
    return this.orphans.has(`${initiatorPort} ${volumeName}`);
  }

  redirect(): { address: string } | null {
    return this.redirectTo;
  }

  onChange(listener: () => void): { stop(): void } {
    this.#listeners.add(listener);
    return { stop: () => this.#listeners.delete(listener) };
  }

  changed(): void {
    for (const listener of this.#listeners) listener();
  }
}
