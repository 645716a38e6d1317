import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { ClusterSecrets } from "../../brick/crypt/cluster-secrets.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import {
  brickHosts,
  chainFor,
  missingHosts,
  ownRootOf,
  readCertificate,
} from "../api/certificate.ts";
import {
  openCertificateKey,
  sealCertificateKey,
  sealIvBytes,
  secretFor,
  secretInForce,
} from "../api/secret-seal.ts";
import type { Control } from "../control.ts";

/** The pause after each attempt, which also bounds how often the certificate changes. */
const pauseMs = 2000;

interface KeeperDeps {
  readonly workers: Workers;
  readonly self: BrickNumber;
  readonly control: Pick<Control, "state" | "leader" | "submit">;
  readonly secrets: ClusterSecrets;
  random(bytes: number): Buffer;
}

/** As the leader, gives the cluster's own certificate the addresses that it lacks. */
export class CertificateKeeper {
  readonly #deps: KeeperDeps;
  readonly #worker: Worker;
  /** The certificate and the addresses that were last compared. Parsing is too slow to repeat. */
  #compared = "";

  constructor(deps: KeeperDeps) {
    this.#deps = deps;
    this.#worker = deps.workers.add("certificate", () => this.#step(), null);
    this.onState(deps.control.state());
  }

  onState(state: ClusterState): void {
    if (state.certificate === null) return;
    const compared = `${state.certificate.sealedKey} ${brickHosts(state)}`;
    if (compared !== this.#compared) this.#worker.start(0);
    this.#compared = compared;
  }

  async #step(): Promise<number | null> {
    const { control, self, secrets, random } = this.#deps;
    const state = control.state();
    const old = state.certificate;
    const root = old && ownRootOf(old.chain);
    if (!root || missingHosts(readCertificate(old.chain)!, state).length === 0) {
      this.#worker.noteProgress();
      return null;
    }
    if (control.leader() !== self) return pauseMs;
    const key = openCertificateKey(secretFor(secrets, state, old.sealedKey), old);
    if (key === null) return pauseMs;
    const chain = chainFor(state, root, key, random(16));
    const secret = secretInForce(secrets, state);
    const sealedKey = sealCertificateKey(secret, { chain, key }, random(sealIvBytes));
    const replaces = old.sealedKey;
    const result = await control.submit({ type: "setCertificate", chain, sealedKey, replaces });
    if (!result.ok) this.#worker.noteError(result.fault.message);
    return pauseMs;
  }
}
