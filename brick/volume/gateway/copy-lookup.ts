import {
  type ClusterState,
  shardOf,
  type VolumeRecord,
  volumeByUuid,
} from "../../cluster/cluster-state.ts";
import { isClosedToHosts } from "../../cluster/records/mirrors.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import type { VolumeFault } from "../volume.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { SourceRequest } from "./copy-carrier.ts";
import type { CopyLookup } from "./copy-pieces.ts";
import { type Operation, unavailable } from "./operation.ts";
import { showsBackup } from "./restoring.ts";
import { Lookup, ShardLink, type ShardLinkDeps } from "./shard-link.ts";
import { sourceRefusal } from "./unit-check.ts";

/** The delay before retrying a look-up that a newer attachment of the source has fenced. */
const againMs = 20;

/** Looks up extents of the gateway's own volume, by the same links to the shards as its writes. */
export class OwnLookup implements CopyLookup {
  readonly #attached: AttachedVolume;

  constructor(attached: AttachedVolume) {
    this.#attached = attached;
  }

  /** Never refuses: write access was already checked, and it implies read access. */
  refusal(): VolumeFault | null {
    return null;
  }

  state(): ClusterState {
    return this.#attached.state();
  }

  /** `brought` has the grains that were restored for this request, since a restore may forget. */
  lookUp(request: SourceRequest, brought: readonly number[] = []): void {
    const { firstGrain, grainCount, wanted, done } = request;
    const { restoring } = this.#attached;
    const isUnrestored = (grain: number) =>
      restoring?.isHere(grain) === false && !brought.includes(grain);
    const grains = Array.from({ length: grainCount }, (_, at) => firstGrain + at);
    const unrestored = grains.filter(isUnrestored);
    const answered = (reply: MapLookupReply | null) => {
      const lacking = unrestored.filter(
        (grain) =>
          reply !== null &&
          grain < firstGrain + reply.coveredCount &&
          showsBackup(reply, { grain, firstSector: 0, endSector: sectorsPerGrain }),
      );
      if (lacking.length === 0) {
        done(reply);
        return;
      }
      let waiting = lacking.length;
      const arrived = () => {
        waiting -= 1;
        if (waiting === 0 && wanted()) this.lookUp(request, [...brought, ...lacking]);
      };
      for (const grain of lacking) restoring!.bring(grain, wanted, arrived);
    };
    this.#attached.linkOf(firstGrain).lookup(
      new Lookup(firstGrain, grainCount, wanted, answered, {
        stateVersionMin: this.state().version,
      }),
    );
  }

  end(): void {}
}

/**
 * Looks up extents of another volume, which may be attached to any brick. Each look-up uses the
 * epoch of the current attachment and first fences the shard with it, as that gateway would, so no
 * write of an older attachment can commit afterwards. It sees every acknowledged write. Writes in
 * flight may be seen in part, sector by sector.
 */
export class ForeignLookup implements CopyLookup {
  readonly #attached: AttachedVolume;
  readonly #volume: VolumeRecord;
  /** The source's last known record, also once it is deleted. A first use changes its shards. */
  #newest: VolumeRecord;
  readonly #command: Pick<Operation, "task">;
  readonly #links = new Map<number, ShardLink>();
  #epoch: number;
  #ended = false;

  constructor(attached: AttachedVolume, volume: VolumeRecord, command: Pick<Operation, "task">) {
    this.#attached = attached;
    this.#volume = volume;
    this.#newest = volume;
    this.#command = command;
    this.#epoch = this.#epochNow();
  }

  refusal(): VolumeFault | null {
    const { units } = this.#attached.state();
    const { uuid, branch } = this.#volume;
    const volume = volumeByUuid(this.#attached.state(), uuid);
    if (volume === undefined) return { code: "deleted" };
    if (volume.branch !== branch) return unavailable("the source was rolled back meanwhile");
    if (isClosedToHosts(this.#attached.state(), uuid)) return { code: "not_primary" };
    const unit = units[uuid];
    return unit === undefined ? null : sourceRefusal(unit, this.#command.task);
  }

  state(): ClusterState {
    return this.#attached.state();
  }

  lookUp(request: SourceRequest): void {
    const { firstGrain, grainCount, wanted } = request;
    const { uuid } = this.#volume;
    const volume = volumeByUuid(this.#attached.state(), uuid);
    this.#newest = volume ?? this.#newest;
    if (this.#newest.isNew) {
      // The source may have been written in other shards since. A read waits for a newer state.
      const again = () => {
        if (!this.#ended && wanted()) this.lookUp(request);
      };
      const { clock } = this.#attached.platform;
      void this.#attached
        .readElsewhere(uuid, 0, sectorBytes)
        .then(() => clock.after(againMs, again));
      return;
    }
    if (volume?.restore === undefined) {
      this.#ask(request);
      return;
    }
    // The source is being restored: a read makes its gateway fetch the range from the backup.
    const offsetBytes = firstGrain * grainBytes;
    const lengthBytes = Math.min(grainCount * grainBytes, volume.sizeBytes - offsetBytes);
    void this.#attached.readElsewhere(uuid, offsetBytes, lengthBytes).then((read) => {
      if (read.ok) this.#ask(request);
      else if (!this.#ended && wanted()) this.lookUp(request);
    });
  }

  #ask(request: SourceRequest): void {
    const { firstGrain, grainCount, wanted, done } = request;
    if (this.#ended || !wanted()) return;
    const again = () => this.lookUp(request);
    const answered = (reply: MapLookupReply | null) => {
      if (this.#ended || !wanted()) return;
      if (reply !== null && !this.#isBehindOpenCut(reply.generation)) done(reply);
      else this.#attached.platform.clock.after(againMs, again);
    };
    this.#linkOf(firstGrain).lookup(
      new Lookup(firstGrain, grainCount, wanted, answered, {
        stateVersionMin: this.state().version,
      }),
    );
  }

  end(): void {
    this.#ended = true;
    this.#endLinks();
  }

  /**
   * Whether the source shard is already past a snapshot that is still pending or unknown here. Its
   * data may then be newer than that snapshot. If the snapshot also covers the target volume, the
   * copied data must not get into it.
   */
  #isBehindOpenCut(generation: number): boolean {
    const { uuid } = this.#volume;
    const { pendingSnapshots } = this.#attached.state();
    const volume = volumeByUuid(this.#attached.state(), uuid);
    if (volume !== undefined && generation > volume.generation) return true;
    return Object.values(pendingSnapshots).some(
      ({ volumes }) => (volumes[uuid]?.generation ?? Infinity) <= generation,
    );
  }

  #epochNow(): number {
    return this.#attached.state().attachments[this.#volume.uuid]?.epoch ?? 0;
  }

  #linkOf(grain: number): ShardLink {
    const epoch = this.#epochNow();
    if (epoch !== this.#epoch) {
      this.#epoch = epoch;
      this.#endLinks();
    }
    const shard = shardOf(this.#newest, grain);
    let link = this.#links.get(shard);
    if (link === undefined) {
      const { platform, calls, options, stats } = this.#attached;
      const { branch } = this.#volume;
      const deps: ShardLinkDeps = {
        platform,
        calls,
        options,
        stats,
        branch,
        epoch,
        state: () => this.#attached.state(),
        // Drop the links, so that the retry uses the newer epoch once this brick knows it.
        fenced: () => this.#attached.platform.clock.soon(() => this.#endLinks()),
      };
      link = new ShardLink(deps, shard);
      this.#links.set(shard, link);
    }
    return link;
  }

  #endLinks(): void {
    const links = [...this.#links.values()];
    this.#links.clear();
    for (const link of links) link.end();
  }
}
