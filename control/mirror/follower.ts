import { brickOf, isHeld } from "../../brick/cluster/cluster-state.ts";
import { inheritedForm } from "../../brick/cluster/volume-codes.ts";
import { sizeText } from "../../brick/metrics/size-text.ts";
import { MirrorFault, type MirrorSession } from "../../brick/mirror/mirror-session.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import { spaceOf } from "../../brick/volume/attach/space.ts";
import {
  holderOf,
  identityFault,
  memberVolume,
  mirrorCommands,
  quotaFault,
} from "../state/mirrors/mirror-commands.ts";
import { pendingKeyLifeMs } from "../state/volumes/pending-keys.ts";
import { takenName } from "../state/volumes/volume-commands.ts";
import {
  type Answer,
  type Description,
  decodeVersioned,
  type Follow,
  greeting,
} from "./greeting.ts";
import { acceptSession } from "./secondary-session.ts";
import { commit, refresh, type ServedMirror, type ServingDeps } from "./served-mirror.ts";

/** How long a greeting waits until a brick with a site port serves the mirror. */
const attachMsMax = 10_000;
const keyTurnPollMs = 100;

/**
 * Answers the greetings of other sites. A site is trusted with nothing but its own mirrors: it may
 * create volumes within its quota and write them, and of other volumes it can learn only the names.
 */
export class Follower {
  readonly #deps: ServingDeps;
  /** The mirrors for which a session is being opened, or a failover is being carried out. */
  readonly #busy = new Set<string>();
  /** By site: until when the key that it has last asked for is reserved, but not yet in use. */
  readonly #keyTurnEndsMs = new Map<string, number>();

  constructor(deps: ServingDeps) {
    this.#deps = deps;
  }

  /** Runs `work` unless the mirror is busy. It must not overlap with the start of a session. */
  async exclusively<Value>(id: string, work: () => Promise<Value>): Promise<Value> {
    if (this.#busy.has(id))
      throw new MirrorFault("the secondary is still busy with an earlier call");
    this.#busy.add(id);
    return work().finally(() => this.#busy.delete(id));
  }

  /** Rejects with a `MirrorFault`, which the other site gets to see. */
  async answer(site: string, session: MirrorSession, body: Buffer): Promise<Answer> {
    const deps = this.#deps;
    const asked = decodeVersioned(greeting, body);
    const { id } = asked;
    // An old state could say "secondary", and the other site would take over beside this one.
    await refresh(deps);
    // The limit on a site's connections bounds its work only if closed ones get none done.
    session.check();
    const known = deps.state().mirrors[id];
    if (known !== undefined && known.site !== site)
      throw new MirrorFault("the mirror's id is taken");
    const isFollowing = (known?.role ?? "secondary") === "secondary";
    let more: Partial<Answer> = {};
    if (asked.ask === "check") this.#checkLimits(site, asked, asked.newBytes);
    else if (asked.ask === "follow" && isFollowing) {
      more = await this.exclusively(id, () => this.#follow(site, session, asked));
    } else if (asked.ask === "follow" && asked.term > known!.term) {
      // A greeting with a lower term may be a late one, from before a planned failover.
      const { term, isServing } = asked;
      await commit(deps, { type: "noteSplitBrain", id, term, isServing });
    } else if (asked.ask === "handOver" && !isFollowing) {
      await commit(deps, { type: "setMirrorTask", id, task: "handOver", term: asked.term }, site);
    } else if (asked.ask === "release" && known?.role === "secondary" && known.task === null) {
      await commit(deps, { type: "deleteMirror", id }, site);
    }
    const { mirrors, sites } = deps.state();
    const { role = null, term = 1 } = mirrors[id] ?? {};
    return { role, term, mayTakeOver: sites[site]?.mayTakeOver ?? false, ...more };
  }

  async #follow(site: string, session: MirrorSession, asked: Follow): Promise<Partial<Answer>> {
    const deps = this.#deps;
    const { id, name, settings, term, volumes } = asked;
    const members = volumes.map(({ id, isRemoteSync, sizeBytes }) => {
      return { id, isRemoteSync, sizeBytes };
    });
    const mirror = { id, name, site, settings, term, members };
    const command = { type: "followMirror", ...mirror, session: asked.session } as const;
    // A late greeting must not end the session that has replaced it.
    const { result } = mirrorCommands.followMirror.apply(deps.state(), command);
    if (!result.ok) throw new MirrorFault(result.fault.message);
    const before = await this.#whenServed(id, session);
    if (typeof before === "string") return { redirect: before };
    await before?.drain();
    this.#checkLimits(site, asked, 0);
    await commit(deps, command, site);
    for (const volume of volumes) {
      if (memberVolume(deps.state(), id, volume.id) !== undefined) continue;
      if (volume.isEncrypted) await this.#takeKeyTurn(site, session);
      session.check();
      await this.#create(site, asked, volume);
    }
    const served = await this.#whenServed(id, session);
    if (typeof served === "string") return { redirect: served };
    if (served === undefined) throw new MirrorFault("the mirror was deleted meanwhile");
    return { welcome: await acceptSession(served, session, asked) };
  }

  /** The mirror if it is served here, or else the site port to call. Undefined if it is new. */
  async #whenServed(
    id: string,
    session: MirrorSession,
  ): Promise<ServedMirror | string | undefined> {
    const { clock, state, volumes, sites, self } = this.#deps;
    const deadlineMs = clock.nowMs() + attachMsMax;
    for (;;) {
      session.check();
      const mirror = state().mirrors[id];
      const uuid = mirror?.members[0]?.uuid;
      if (uuid === undefined) return undefined;
      const holder = holderOf(state(), mirror!);
      const isElsewhere = holder !== undefined && holder.brick !== self && isHeld(state(), holder);
      const address = isElsewhere ? sites.addressOf(holder.brick) : null;
      if (address !== null) return address;
      if (isElsewhere && brickOf(state(), self)?.status === "up")
        volumes.attachments.moveOn(uuid, self);
      const found = volumes.attachments.locateOrAttach(uuid);
      const served = found !== null && "gateway" in found && this.#deps.served(id);
      if (served) return served;
      if (clock.nowMs() >= deadlineMs)
        throw new MirrorFault("no brick with a site port can serve the mirror");
      await volumes.changed(deadlineMs);
    }
  }

  /** Key numbers are never reused. So a site waits for a minute if its last key was wasted. */
  async #takeKeyTurn(site: string, session: MirrorSession): Promise<void> {
    const { clock } = this.#deps;
    while (clock.nowMs() < (this.#keyTurnEndsMs.get(site) ?? 0)) {
      await pauseFor(clock, keyTurnPollMs);
      session.check();
    }
    this.#keyTurnEndsMs.set(site, clock.nowMs() + pendingKeyLifeMs);
  }

  async #create(
    site: string,
    { id: mirror, session }: Follow,
    wanted: Description["volumes"][number],
  ): Promise<void> {
    const deps = this.#deps;
    const { id, isRemoteSync, name, sizeBytes, copies, isEncrypted } = wanted;
    const uuid = deps.random(16).toString("hex");
    const key = isEncrypted ? await deps.keys.make(uuid, copies) : null;
    if (key?.ok === false)
      throw new MirrorFault(`cannot create volume ${name} encrypted: ${key.reason}`);
    const encryption = key && { keyDomain: key.domain };
    const form = inheritedForm(deps.state(), wanted);
    const volume = { name, uuid, sizeBytes, copies, ...form, degradedWrites: true, ...encryption };
    const member = { id, isRemoteSync };
    await commit(deps, { type: "createMirrorVolume", mirror, session, member, volume }, site);
    if (isEncrypted) this.#keyTurnEndsMs.delete(site);
  }

  /** Throws unless this site can take the mirror, and `newBytes` of data in its new volumes. */
  #checkLimits(site: string, wanted: Description, newBytes: number): void {
    const state = this.#deps.state();
    const mirror = { ...wanted, site };
    const fault = identityFault(state, mirror) ?? quotaFault(state, mirror, wanted.volumes);
    if (fault !== null) throw new MirrorFault(fault.message);
    const added = wanted.volumes.filter(({ id }) => !memberVolume(state, wanted.id, id));
    const taken = added.find(({ name }) => takenName(state, name) !== null);
    if (taken !== undefined) {
      throw new MirrorFault(
        `it has a volume ${taken.name} already; rename one of the two, or delete the one there`,
      );
    }
    const copies = Math.max(1, ...added.map((volume) => volume.copies));
    const { freeBytes } = spaceOf(state, { copies }, 0);
    if (newBytes > freeBytes) {
      throw new MirrorFault(
        `the volumes hold ${sizeText(newBytes)}, and only ${sizeText(freeBytes)} fit there; add a brick there`,
      );
    }
  }
}
