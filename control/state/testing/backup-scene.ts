import type { CommandOf } from "../commands.ts";
import { by, SnapshotScene } from "./snapshot-scene.ts";
import { uuid } from "./test-cluster.ts";

export const offsite = uuid(501);
export const digest = "5c".repeat(32);

/** The cluster of `SnapshotScene`, with an encrypted repository "offsite". */
export class BackupScene extends SnapshotScene {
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

  /** Returns the run's id. */
  beginRun(uuids: readonly string[], change: Partial<CommandOf<"beginBackup">> = {}): string {
    const [id, snapshot] = [uuid(this.#next++), uuid(this.#next++)];
    const run = { id, snapshot, repository: offsite, uuids, scheduled: false };
    this.ok({ type: "beginBackup", ...run, ...change });
    return id;
  }

  /** Takes the run's snapshot as the leader would, and returns its id. */
  takeSnapshotOf(run: string): string {
    const { snapshot, uuids } = this.state.backupRuns[run]!;
    const asked = { id: snapshot, name: `backup-${snapshot.slice(-8)}`, uuids: [...uuids], by };
    this.ok({ type: "beginSnapshot", ...asked, kind: "backup" });
    this.ok({ type: "endSnapshot", id: snapshot, ok: true });
    return snapshot;
  }

  /** Performs a whole backup run, and returns the id of its snapshot. */
  backup(uuids: readonly string[], change: Partial<CommandOf<"beginBackup">> = {}): string {
    const run = this.beginRun(uuids, change);
    const snapshot = this.takeSnapshotOf(run);
    this.endRun(run);
    return snapshot;
  }

  endRun(run: string): void {
    const backups = this.state.backupRuns[run]!.uuids.map((volume) => ({ uuid: volume, digest }));
    this.ok({ type: "endBackup", id: run, backups, sentBytes: 1.25 * 2 ** 30 });
  }
}
