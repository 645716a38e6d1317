import { z } from "zod";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { type Rotation, secretOf } from "../../brick/cluster/records/secret-record.ts";
import {
  type ClusterSecrets,
  clusterSecretBytes,
  secretIdOf,
} from "../../brick/crypt/cluster-secrets.ts";
import { Handover, handoverSeedBytes } from "../../brick/crypt/secret-handover.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import {
  grantOwner,
  previousSecret,
  resealCertificateKey,
  resealChap,
  resealReceiverSecret,
  resealSecret,
  resealSiteSecret,
  sealIvBytes,
  sealPrevious,
  secretInForce,
} from "../api/secret-seal.ts";
import type { Control } from "../control.ts";
import {
  credentialsToReseal,
  grantsToReseal,
  isAwaited,
  isDrawCurrent,
  isSealedBefore,
  recipientsOf,
  resealedMax,
  rotationObstacle,
} from "../state/bricks/secret-commands.ts";

/**
 * Every brick's folder has the cluster's secret, so a removed brick or a stolen disk keeps its
 * access until the secret is replaced. The bricks must never lose contact over that, whenever the
 * power fails, and the new secret must not pass through anything that the old one opens.
 *
 * 1. The leader draws a secret, and commits its id. It hands the secret to each brick
 *    (crypt/secret-handover.ts), which stores it as its next one and accepts both from then on.
 * 2. Once all have stored it, one Raft entry brings it into force. A brick that applies the entry
 *    forgets the old secret, closes the connections that proved it, and confirms.
 * 3. The leader seals the secrets of hosts, grants, sites and receivers, and the TLS key, anew.
 *    Until then, the cluster state keeps the old secret, sealed under the new one.
 *
 * So any two bricks that take part share a secret at all times: the old one before the entry, and
 * the new one after it. A new leader draws again in step 1, and continues in step 3.
 */

const stepEveryMs = 100;

const hex = z.string().regex(/^[0-9a-f]{2,256}$/);
/** Without `given`, the request asks for the brick's public key. */
const handoverRequest = z.object({
  id: hex,
  given: z.object({ publicKey: hex, sealed: hex }).optional(),
});
type HandoverRequest = z.infer<typeof handoverRequest>;

/** Hands a new cluster secret from the leader to a brick. */
export const secretHandoverMessage = message({
  type: 43,
  level: 1,
  request: json(handoverRequest),
  reply: json(z.object({ publicKey: hex.nullable(), isStored: z.boolean() })),
  timeoutMs: 2000,
});

interface RotationDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly control: Pick<Control, "state" | "isStateKnown" | "leader" | "submit">;
  readonly secrets: ClusterSecrets;
  random(bytes: number): Buffer;
}

/** A secret that this brick has drawn as the leader. */
interface Draw {
  readonly id: string;
  readonly secret: Buffer;
  readonly storedAt: Set<BrickNumber>;
}

export class SecretRotation {
  readonly #deps: RotationDeps;
  #draw: Draw | null = null;
  /** This brick's end of the handover of the secret with this id. */
  #receiving: { readonly id: string; readonly handover: Handover } | null = null;
  /** Serializes changes to the secrets' files. */
  #turn: Promise<void> = Promise.resolve();
  #logged = "";
  readonly #worker: Worker;
  /** Whether this brick has shown the recovery key of its current secret. */
  hasShownKey = () => false;

  constructor(deps: RotationDeps) {
    this.#deps = deps;
    this.#worker = deps.workers.add("secret rotation", () => this.#step(), null);
    deps.calls.handle(secretHandoverMessage, async (request, reply) => {
      await this.#inTurn(() => this.#receive(request));
      const { id, handover } = this.#receiving ?? {};
      const publicKey = id === request.id ? handover!.publicKey : null;
      reply({ publicKey, isStored: deps.secrets.nextId === request.id });
    });
  }

  onState(_state: ClusterState): void {
    if (this.#hasWork()) this.#worker.start();
  }

  close(): Promise<void> {
    return this.#turn;
  }

  async #step(): Promise<number | null> {
    const { control, self } = this.#deps;
    if (!this.#hasWork()) {
      this.#draw = this.#receiving = null;
      this.#worker.noteProgress();
      return null;
    }
    await this.#inTurn(() => this.#follow());
    if (control.isStateKnown()) {
      await this.#confirm();
      if (this.#isShowingUnnoted()) {
        await control.submit({ type: "noteKeyShown", id: secretOf(control.state()).id });
      }
      if (control.leader() === self) await this.#lead();
    }
    return stepEveryMs;
  }

  #hasWork(): boolean {
    const { control, secrets, self } = this.#deps;
    const record = secretOf(control.state());
    const isUnderWay = record.rotation !== null || record.previous !== null;
    return (
      isUnderWay || isAwaited(record, self) || secrets.nextId !== null || this.#isShowingUnnoted()
    );
  }

  /** The cluster must still know that the key was shown when this brick is gone. */
  #isShowingUnnoted(): boolean {
    const { control, secrets } = this.#deps;
    const { id, isKeyShown } = secretOf(control.state());
    if (isKeyShown || !hasFeature(control.state(), "keysApart") || !this.hasShownKey())
      return false;
    return id === "" || id === secretIdOf(secrets.current);
  }

  // What every brick does.

  /** Promotes the next secret once it is in force, and drops one that never will be. */
  async #follow(): Promise<void> {
    const { control, secrets } = this.#deps;
    const { id, rotation } = secretOf(control.state());
    const { nextId } = secrets;
    if (nextId === id) await secrets.promote();
    // A brick that has just started replays old states, which do not know its next secret yet.
    else if (nextId !== null && nextId !== rotation?.id && control.isStateKnown()) {
      await secrets.setNext(null);
    }
  }

  async #receive({ id, given }: HandoverRequest): Promise<void> {
    const { control, secrets, random } = this.#deps;
    // Only the newest draw may replace the next secret, which may be the one in force by now.
    if (!control.isStateKnown() || secretOf(control.state()).rotation?.id !== id) return;
    await this.#follow();
    if (this.#receiving?.id !== id) {
      this.#receiving = { id, handover: new Handover(random(handoverSeedBytes)) };
    }
    const secret = given && this.#receiving.handover.open(given.publicKey, given.sealed);
    if (secret && secretIdOf(secret) === id) await secrets.setNext(secret);
  }

  async #confirm(): Promise<void> {
    const { control, secrets, self } = this.#deps;
    const record = secretOf(control.state());
    const { id, rotation } = record;
    const hasStray = secrets.nextId !== null && secrets.nextId !== rotation?.id;
    if (!isAwaited(record, self) || secretIdOf(secrets.current) !== id || hasStray) return;
    await control.submit({ type: "confirmSecret", id, number: self });
  }

  /** A file that cannot be written holds up the rotation, but does not stop the brick. */
  #inTurn(action: () => Promise<void>): Promise<void> {
    this.#turn = this.#turn.then(action).catch((error: unknown) => {
      const line = `the cluster secret cannot be written: ${error}`;
      this.#worker.noteError(line, error);
      if (line !== this.#logged) this.#deps.platform.log(line, "error");
      this.#logged = line;
    });
    return this.#turn;
  }

  // What the leader does.

  async #lead(): Promise<void> {
    const { control, self } = this.#deps;
    const state = control.state();
    const { rotation, previous } = secretOf(state);
    if (previous !== null) return this.#reseal(state);
    if (rotation === null || rotationObstacle(state, rotation.without) !== null) return;
    const recipients = recipientsOf(state, rotation.without);
    // The brick that draws the secret knows it, so it must be one that may.
    if (!recipients.includes(self)) return;
    if (this.#draw?.id === rotation.id && isDrawCurrent(state)) {
      return this.#distribute(this.#draw, rotation);
    }
    const secret = this.#deps.random(clusterSecretBytes);
    this.#draw = { id: secretIdOf(secret), secret, storedAt: new Set() };
    await control.submit({ type: "drawSecret", id: this.#draw.id, recipients });
  }

  async #distribute(draw: Draw, { recipients }: Rotation): Promise<void> {
    const { control, secrets, random } = this.#deps;
    const lacking = () => recipients.filter((brick) => !draw.storedAt.has(brick));
    await Promise.all(lacking().map((brick) => this.#handOver(draw, brick)));
    if (lacking().length > 0) return;
    const previous = sealPrevious(draw.secret, secrets.current, random(sealIvBytes));
    await control.submit({ type: "switchSecret", id: draw.id, previous });
  }

  async #handOver({ id, secret, storedAt }: Draw, brick: BrickNumber): Promise<void> {
    const { calls, random } = this.#deps;
    const peerKey = (await calls.request(brick, secretHandoverMessage, { id }))?.publicKey;
    if (!peerKey) return;
    const handover = new Handover(random(handoverSeedBytes));
    const sealed = handover.seal(peerKey, secret);
    if (sealed === null) return;
    const given = { publicKey: handover.publicKey, sealed };
    const reply = await calls.request(brick, secretHandoverMessage, { id, given });
    if (reply?.isStored) storedAt.add(brick);
  }

  async #reseal(state: ClusterState): Promise<void> {
    const { control, secrets, random } = this.#deps;
    const { certificate } = state;
    const { id } = secretOf(state);
    const to = secretInForce(secrets, state);
    if (secretIdOf(to) !== id) return;
    const resealing = { from: previousSecret(secrets, state), to, random };
    const credentials = credentialsToReseal(state)
      .slice(0, resealedMax)
      .map(({ name, chap }) => ({ name, chap: resealChap(resealing, name, chap) }));
    const grants = grantsToReseal(state)
      .slice(0, resealedMax - credentials.length)
      .map(({ uuid, host, secret }) => {
        return { uuid, host, secret: resealSecret(resealing, grantOwner(uuid, host), secret) };
      });
    const isKeyOld = isSealedBefore(state, certificate?.sealedKey);
    const sealedKey = isKeyOld ? resealCertificateKey(resealing, certificate!) : null;
    const sites = Object.values(state.sites)
      .filter(({ sealed }) => isSealedBefore(state, sealed))
      .map((site) => ({ id: site.id, sealed: resealSiteSecret(resealing, site) }));
    // A receiver's secret can be long, so each command carries one.
    const old = state.receivers?.find(({ sealed }) => isSealedBefore(state, sealed));
    const receiver = old && { id: old.id, sealed: resealReceiverSecret(resealing, old) };
    await control.submit({ type: "reseal", id, credentials, grants, sealedKey, sites, receiver });
  }
}
