import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { basename } from "node:path";
import { segmentOfName } from "../../brick/log/segment-files.ts";
import { residentBytes } from "../bench/jobs/process-cost.ts";
import type { RealCluster } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";
import type { ProcessUse } from "./record.ts";

/** Measures a site. Throws if one of its bricks has ended. */
export async function sampleSite(cluster: RealCluster, bricks: readonly number[]) {
  const ended = bricks.find((brick) => !cluster.isRunning(brick));
  if (ended !== undefined) throw new Error(`brick ${ended} has ended unasked; see its site's log`);
  const pids = bricks.map((brick) => cluster.pid(brick));
  const { space, health } = await cluster.status();
  // `du` complains of files that are deleted meanwhile, and prints the sum last.
  const { output } = await runTool("du", ["--summarize", "--block-size=1", cluster.data]);
  return {
    oldest: useOf([cluster.pid(1)]),
    all: useOf([...pids, ...pids.flatMap(childrenOf)]),
    bricks: pids.map((pid) => useOf([pid])),
    backups: useOf(pids.flatMap(childrenOf)),
    heapBytes: await cluster.metric(1, "nodejs_heap_size_used_bytes"),
    bufferBytes: await cluster.metric(1, "nodejs_external_memory_bytes"),
    capacityBytes: space.capacityBytes,
    usedBytes: space.usedBytes,
    folderBytes: Number(/^\d+(?=\t)/m.exec(output)![0]),
    repairedBytes: await cluster.total("endisk_repair_bytes_total", bricks),
    problems: health.problems.map(({ code, what }) => ({ code, what })),
  };
}

function childrenOf(pid: number): number[] {
  return (readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1").match(/\d+/g) ?? []).map(
    Number,
  );
}

function useOf(pids: readonly number[]): ProcessUse {
  const use = { memoryBytes: 0, openFiles: 0, openSegments: 0 };
  for (const pid of pids) {
    try {
      use.memoryBytes += residentBytes(pid);
      const links = readdirSync(`/proc/${pid}/fd`).map((fd) => `/proc/${pid}/fd/${fd}`);
      use.openFiles += links.length;
      use.openSegments += links.filter(isSegment).length;
    } catch {
      // A backup process has just ended, and uses nothing.
    }
  }
  return use;
}

function isSegment(link: string): boolean {
  try {
    return segmentOfName(basename(readlinkSync(link))) !== null;
  } catch {
    // The file has just been closed.
    return false;
  }
}
