import type { CommandOf } from "../commands.ts";
import { by, SnapshotScene } from "./snapshot-scene.ts";
import { uuid } from "./test-cluster.ts";

export const offsite = uuid(501);
export const score = "5c".repeat(32);

/** The cluster of `SnapshotScene`, with an encrypted repository "offsite". */
export class ArchiveScene extends SnapshotScene {
  #next = 5000;

  constructor() {
    super();
    this.addRepository("offsite", offsite);
  }

  addRepository(
    name: string,
    id: string,
    change: Partial<CommandOf<"createRepository">> = {},
  ): void {
    const keyDomain = this.ok({ type: "reserveKeyDomain", uuid: id, check: id });
    this.ok({
      type: "createRepository",
      name,
      id,
      address: `/srv/${name}`,
      endpoint: "",
      region: "",
      isEncrypted: true,
      isConfirmed: false,
      rateBytes: 0,
      brick: 0,
      keyDomain,
      sealed: "c2VhbGVk",
      ...change,
    });
  }

  /** Answers the run's id. */
  beginRun(uuids: string[], change: Partial<CommandOf<"beginArchive">> = {}): string {
    const [id, snapshot] = [uuid(this.#next++), uuid(this.#next++)];
    const run = { id, snapshot, repository: offsite, uuids, scheduled: false };
    this.ok({ type: "beginArchive", ...run, ...change });
    return id;
  }

  /** The leader takes the snapshot of the run. Answers its id. */
  takeSnapshotOf(run: string): string {
    const { snapshot, uuids } = this.state.archiveRuns[run]!;
    const asked = { id: snapshot, name: `archive-${snapshot.slice(-8)}`, uuids: [...uuids], by };
    this.ok({ type: "beginSnapshot", ...asked, kind: "archive" });
    this.ok({ type: "endSnapshot", id: snapshot, ok: true });
    return snapshot;
  }

  /** A run from its beginning to its end. Answers the id of its snapshot. */
  archive(uuids: string[], change: Partial<CommandOf<"beginArchive">> = {}): string {
    const run = this.beginRun(uuids, change);
    const snapshot = this.takeSnapshotOf(run);
    this.endRun(run);
    return snapshot;
  }

  endRun(run: string): void {
    const archives = this.state.archiveRuns[run]!.uuids.map((one) => ({ uuid: one, score }));
    this.ok({ type: "endArchive", id: run, archives, sentBytes: 1.25 * 2 ** 30 });
  }
}
