import { type ClusterState, isHeld } from "../../brick/cluster/cluster-state.ts";
import { type MirrorRecord, uuidsOf } from "../../brick/cluster/records/mirrors.ts";
import { backgroundBytes } from "../../brick/cluster/space/background.ts";
import { inheritedForm } from "../../brick/cluster/volume-codes.ts";
import { sizeText } from "../../brick/metrics/size-text.ts";
import { MirrorFault, type MirrorSession } from "../../brick/mirror/mirror-session.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import {
  holderOf,
  identityFault,
  memberVolume,
  mirrorCommands,
  quotaFault,
} from "../state/mirrors/mirror-commands.ts";
import { isOpenTo, offeredVolume, withPrimaryNames } from "../state/mirrors/mirror-copies.ts";
import { adoptionObstacle } from "../state/mirrors/mirror-volume-commands.ts";
import { pendingKeyLifeMs } from "../state/volumes/pending-keys.ts";
import { takenName } from "../state/volumes/volume-commands.ts";
import { alignVolumes, followProtection, renamable } from "./alignment.ts";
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
 * create volumes within its quota and write them, and of other volumes it can learn only the names,
 * unless an admin here has offered them to it.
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
    if (asked.ask === "check") await this.#check(site, asked, asked.newBytes);
    else if (asked.ask === "obstacles" && known?.role === "primary")
      more = await this.#obstacles(known);
    else if (asked.ask === "follow" && isFollowing) {
      more = await this.exclusively(id, () => this.#follow(site, session, asked));
    } else if (asked.ask === "follow" && asked.term > known!.term) {
      // A greeting with a lower term may be a late one, from before a planned failover.
      const { term, isServing } = asked;
      await commit(deps, { type: "noteSplitBrain", id, term, isServing });
    } else if (asked.ask === "handOver" && !isFollowing) {
      // Hosts may have logged in since the operator's command has asked for them.
      if (known?.role === "primary" && !asked.mayDisconnect)
        more = { use: await deps.useOf(uuidsOf(known)) };
      if (more.use === undefined)
        await commit(deps, { type: "setMirrorTask", id, task: "handOver", term: asked.term }, site);
    } else if (asked.ask === "release" && known?.role === "secondary" && known.task === null) {
      await commit(deps, { type: "deleteMirror", id, isReleased: true }, site);
    }
    const { mirrors, sites } = deps.state();
    const { role = null, term = 1, task = null } = mirrors[id] ?? {};
    const isFailingOver = task !== null && task !== "delete";
    return { role, term, isFailingOver, mayTakeOver: sites[site]?.mayTakeOver ?? false, ...more };
  }

  async #obstacles(mirror: MirrorRecord): Promise<Partial<Answer>> {
    const deps = this.#deps;
    const brick = holderOf(deps.state(), mirror)?.brick ?? deps.self;
    const [use, reports] = await Promise.all([deps.useOf(uuidsOf(mirror)), deps.reportsOf(brick)]);
    return { use, fault: reports.find(({ id }) => id === mirror.id)?.fault };
  }

  async #follow(site: string, session: MirrorSession, asked: Follow): Promise<Partial<Answer>> {
    const deps = this.#deps;
    const { id, name, settings, term, volumes } = asked;
    const members = volumes.map((it) => sizedMemberFor(deps.state(), it));
    const mirror = { id, name, site, settings, term, members };
    const command = { type: "followMirror", ...mirror, session: asked.session } as const;
    // A late greeting must not end the session that has replaced it.
    const { result } = mirrorCommands.followMirror.apply(deps.state(), command);
    if (!result.ok) throw new MirrorFault(result.fault.message);
    const before = await this.#whenServed(id, session);
    if (typeof before === "string") return { redirect: before };
    await before?.drain();
    await this.#check(site, asked, 0);
    await followProtection(deps, site, asked);
    const loss = before && (await this.#prepareLoss(before, asked));
    await commit(deps, { ...command, ...(loss && { loss }) }, site);
    // A new volume may need the name that another one gives up.
    await alignVolumes(deps, site, asked);
    const added = volumes.filter((volume) => !memberVolume(deps.state(), id, volume.id));
    for (const volume of added) {
      const offered = offeredVolume(deps.state(), site, volume.name);
      if (volume.isEncrypted && !offered) await this.#takeKeyTurn(site, session);
      session.check();
      if (offered) await this.#adopt(site, asked, volume, offered.uuid);
      else await this.#create(site, asked, volume);
    }
    if (added.length > 0) await alignVolumes(deps, site, asked);
    const served = await this.#whenServed(id, session);
    if (typeof served === "string") return { redirect: served };
    if (served === undefined) throw new MirrorFault("the mirror was deleted meanwhile");
    return { welcome: await acceptSession(served, session, asked) };
  }

  /** Takes a snapshot if copies are about to leave because the primary has lost their maps. */
  async #prepareLoss(served: ServedMirror, { lost = [], volumes }: Follow) {
    const leaving = lost.filter((id) => !volumes.some((volume) => volume.id === id));
    const copies = served.current().members.filter((it) => it.isCopied && leaving.includes(it.id));
    if (copies.length === 0) return undefined;
    await served.takeSnapshot();
    return { id: this.#deps.random(16).toString("hex"), uuids: copies.map(({ uuid }) => uuid) };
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
      if (isElsewhere) volumes.attachments.moveOn(uuid, self);
      const found = volumes.attachments.locateOrAttach(uuid);
      const served = found !== null && "gateway" in found && this.#deps.served(id);
      if (served) return served;
      if (clock.nowMs() >= deadlineMs)
        throw new MirrorFault("no brick with a site port can serve the mirror");
      await volumes.changed(deadlineMs);
    }
  }

  /** An unused key keeps its place for a minute, so a site that wasted one waits that long. */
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
    wanted: DescribedVolume,
  ): Promise<void> {
    const deps = this.#deps;
    const { name, sizeBytes, copies, isEncrypted, project } = wanted;
    const uuid = deps.random(16).toString("hex");
    const key = isEncrypted ? await deps.keys.make(uuid, copies) : null;
    if (key?.ok === false)
      throw new MirrorFault(`cannot create volume ${name} encrypted: ${key.reason}`);
    const encryption = key && { keyDomain: key.domain };
    const form = inheritedForm(deps.state(), wanted);
    // As any new volume of a project, it admits no host, not even at loopback portals.
    const access = project && isOpenTo(deps.state(), site, project) && { loopback: false as const };
    const volume = {
      name,
      uuid,
      sizeBytes,
      copies,
      ...form,
      degradedWrites: true,
      ...encryption,
      ...access,
    };
    const member = memberFor(deps.state(), wanted);
    await commit(deps, { type: "createMirrorVolume", mirror, session, member, volume }, site);
    if (isEncrypted) this.#keyTurnEndsMs.delete(site);
  }

  async #adopt(
    site: string,
    { id: mirror, session }: Follow,
    wanted: DescribedVolume,
    uuid: string,
  ): Promise<void> {
    const deps = this.#deps;
    const { clock, volumes, self } = deps;
    const deadlineMs = clock.nowMs() + attachMsMax;
    while (!volumes.attachments.moveOn(uuid, self) && clock.nowMs() < deadlineMs)
      await volumes.changed(deadlineMs);
    const { sizeBytes, isEncrypted } = wanted;
    const volume = { member: memberFor(deps.state(), wanted), sizeBytes, isEncrypted };
    const adoption = deps.random(16).toString("hex");
    await commit(deps, { type: "adoptMirrorVolume", mirror, session, ...volume, adoption }, site);
  }

  /** Rejects unless this site can take the mirror, and `newBytes` of data in its new volumes. */
  async #check(site: string, wanted: Description, newBytes: number): Promise<void> {
    const deps = this.#deps;
    // The date of an idle cluster's state is old, and an offer may have expired since.
    const state = { ...deps.state(), wallTimeMs: deps.clock.wallMs() };
    const mirror = { ...wanted, site };
    const members = wanted.volumes.map((it) => sizedMemberFor(state, it));
    const fault = identityFault(state, mirror) ?? quotaFault(state, mirror, members);
    if (fault !== null) throw new MirrorFault(fault.message);
    const added = wanted.volumes.filter(({ id }) => !memberVolume(state, wanted.id, id));
    const freeing = added.length > 0 ? await renamable(deps, wanted) : [];
    const renamed = withPrimaryNames(state, site, freeing);
    const adopted = added
      .filter(({ name }) => takenName(renamed, name) !== null)
      .map((volume) => {
        if (members.some(({ id }) => memberVolume(state, wanted.id, id)?.name === volume.name)) {
          throw new MirrorFault(
            `its volume ${volume.name} cannot take its new name yet; do what \`endisk status\` says there`,
          );
        }
        const offered = offeredVolume(state, site, volume.name);
        const why = offered
          ? adoptionObstacle(state, offered, volume)
          : `it has a volume ${volume.name} already; rename one of the two, delete the one there, or let the mirror overwrite it with \`endisk site offer\` there`;
        if (why !== null) throw new MirrorFault(why);
        return offered!;
      });
    const use = await deps.useOf(adopted.map(({ uuid }) => uuid));
    if (use !== undefined) throw new MirrorFault(`${use.text}, so it cannot be adopted yet`);
    const mapped = adopted.length > 0 ? await deps.mappedBytes() : null;
    const heldBytes = adopted.reduce((sum, { branch }) => sum + (mapped?.get(branch) ?? 0), 0);
    const copies = Math.max(1, ...added.map((volume) => volume.copies));
    const freeBytes = backgroundBytes(state, copies) + heldBytes;
    if (newBytes > freeBytes) {
      throw new MirrorFault(
        `the volumes hold ${sizeText(newBytes)}, and only ${sizeText(freeBytes)} fit there; add a brick there`,
      );
    }
  }
}

type DescribedVolume = Description["volumes"][number];

function memberFor(state: ClusterState, volume: DescribedVolume) {
  const { id, isRemoteSync, name, project, copies, dataFragments = 1, compress = false } = volume;
  const there = { nameThere: name, ...(project && { projectThere: project }) };
  return {
    id,
    isRemoteSync,
    ...there,
    ...(hasFeature(state, "keptCopies") && {
      copiesThere: copies,
      dataFragmentsThere: dataFragments,
      compressThere: compress,
    }),
  };
}

function sizedMemberFor(state: ClusterState, volume: DescribedVolume) {
  return { ...memberFor(state, volume), sizeBytes: volume.sizeBytes };
}
