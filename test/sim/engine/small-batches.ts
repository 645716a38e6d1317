import { registerHooks } from "node:module";

/**
 * A brick does long work in batches of hundreds of records. A simulated shard has fewer, so all its
 * work takes one batch, and no fault falls between two. This makes the batches tiny, as
 * FoundationDB's simulator does with its knobs. The product needs no options for that, because its
 * constants are replaced while its modules load.
 */

/** The constants and their small values, by the path of their module. */
const smallBatches: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  "brick/backup/backup-run.ts": { leavesAtOnce: 1, readGrainsMax: 4, saveEveryMs: 100 },
  "brick/map/map-log.ts": { sweepStepRecords: 16 },
  "brick/map/replica/apply-entry.ts": { mergeStepGrains: 1 },
  "brick/map/replica/grain-records.ts": { pageRecords: 2 },
  "brick/map/replica/look-up.ts": { handoffScanRecords: 2, lookupBytesMax: 256 },
  "brick/map/replica/recovery.ts": { fetchEntriesBytesMax: 256, fetchRecordsMax: 2 },
  "brick/map/replica/requests.ts": { retireStep: 2 },
  "brick/map/replica/snapshot-lookup.ts": { comparedMax: 8 },
  "brick/map/replica/transfer.ts": { partRecordsMax: 3, partScanMax: 64, pageRecordsMax: 2 },
  "brick/map/replica/windows.ts": { changedRunsMax: 2 },
  "brick/map/table/map-table.ts": { pastPageMax: 2 },
  "brick/map/table/table-sweep.ts": { stepTablesMax: 2 },
  "brick/mirror/resync.ts": { candidatesMax: 16 },
  "brick/mirror/resync-messages.ts": { askedMax: 8, readGrainsMax: 4 },
  "brick/store/index/chunk-index.ts": { entriesPerScan: 16 },
  "brick/store/recycle.ts": { keptFreeBytesMax: 4 * 2 ** 20 },
  "brick/store/upkeep/marks.ts": { lackingMax: 2 },
  "brick/upkeep/flatten/flattener.ts": { pageRecords: 2 },
  "brick/upkeep/gc/gc.ts": { releaseStepChunks: 2 },
  "brick/upkeep/gc/releaser.ts": { stepGrains: 2 },
  "brick/upkeep/loss/loss-check.ts": { lookUpsPerStep: 8 },
  "brick/upkeep/repair/copy-messages.ts": { copyChunksMax: 2 },
  "brick/upkeep/walk/map-walk.ts": { furtherBytesMax: 1024, pageRecordsDefault: 4 },
  "brick/volume/restore/restored-grains.ts": { beyondMax: 8 },
  "brick/volume/restore/volume-restore.ts": { fetchGrainsMax: 4 },
  "brick/volume/snapshot/snapshot-reader.ts": { batchGrains: 2 },
};

/** Replaces the constants in the source of the module at `path`. Throws if one is missing. */
function withSmallBatches(path: string, source: string): string {
  return Object.entries(smallBatches[path]!).reduce((text, [name, value]) => {
    const definition = new RegExp(`(?<=^(export )?const ${name} = )[^;]+`, "m");
    if (!definition.test(text)) throw new Error(`${path} has no constant ${name}`);
    return text.replace(definition, String(value));
  }, source);
}

/** Loads the modules with their small batches. Throws if one of them is loaded already. */
export async function loadSmallBatches(): Promise<void> {
  const left = new Set(Object.keys(smallBatches));
  registerHooks({
    load(url, context, nextLoad) {
      const module = nextLoad(url, context);
      const path = [...left].find((path) => url.endsWith(`/${path}`));
      if (path === undefined) return module;
      left.delete(path);
      return { ...module, source: withSmallBatches(path, String(module.source)) };
    },
  });
  for (const path of Object.keys(smallBatches)) await import(`../../../${path}`);
  if (left.size > 0) throw new Error(`loaded too early: ${[...left].join(", ")}`);
}
