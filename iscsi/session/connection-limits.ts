import { memoryPartsDefault } from "../../brick/memory/memory-budget.ts";
import {
  connectionsMax,
  hostShareMax,
  idleConnectionBytes,
  openFilesShare,
  transientShare,
} from "../wire/limits.ts";

/**
 * How many connections a portal accepts. The limits only stop abuse: a host may need a session for
 * each of hundreds of volumes, and must not run into them.
 */
export interface ConnectionLimits {
  /** The most normal (non-discovery) sessions of all hosts together. */
  readonly sessionsMax: number;
  /** The most normal (non-discovery) sessions of one host. */
  readonly sessionsPerHostMax: number;
  /** The places that are kept for connections which log in, discover targets or close. */
  readonly transientMax: number;
  /** The resource that limits the number of sessions, for error messages. */
  readonly boundBy: string;
}

export function connectionLimitsFor(given: {
  memoryBytes: number;
  openFilesMax: number;
}): ConnectionLimits {
  const byMemory = Math.floor(given.memoryBytes / idleConnectionBytes);
  const byFiles = Math.floor(given.openFilesMax * openFilesShare);
  const connections = Math.min(connectionsMax, byMemory, byFiles);
  const transient = Math.ceil(connections * transientShare);
  const sessions = connections - transient;
  return {
    sessionsMax: sessions,
    sessionsPerHostMax: Math.ceil(sessions * hostShareMax),
    transientMax: transient,
    boundBy: byFiles < byMemory ? "open files (ulimit -n)" : "memory (--memory)",
  };
}

/** The limits of a brick with the default memory budget and 4096 open files. */
export const connectionLimitsDefault = connectionLimitsFor({
  memoryBytes: memoryPartsDefault.connectionBytes,
  openFilesMax: 4096,
});
