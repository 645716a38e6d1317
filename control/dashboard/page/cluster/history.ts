import { useEffect, useRef, useState } from "preact/hooks";
import type { History, Traffic } from "../../../api/resources/cluster-resources.ts";
import { api } from "./api.ts";

/** The lines of a chart, oldest first. */
export interface Lines {
  readonly everySeconds: number;
  /** When the newest value was measured, in ms since 1970. */
  readonly untilMs: number;
  readonly reading: readonly number[];
  readonly writing: readonly number[];
  readonly responding: readonly number[];
}

export const shownSeconds = 15 * 60;

/** The last 15 minutes of a volume's traffic (of all volumes if `name` is null), kept current. */
export function useHistory(name: string | null, traffic: Traffic, at: string): Lines | null {
  const [lines, setLines] = useState<Lines | null>(null);
  const asked = useRef(name);
  useEffect(() => {
    asked.current = name;
    const reply =
      name === null ? api("GET /v1/history") : api("GET /v1/volumes/{name}/history", { name });
    reply.then((answer) => {
      if (answer.ok && asked.current === name) setLines(linesOf(answer.value));
    });
  }, [name]);
  useEffect(() => setLines((old) => old && withTraffic(old, traffic, Date.parse(at))), [at]);
  return lines;
}

export function linesOf(history: History): Lines {
  const count = Math.round(shownSeconds / history.everySeconds);
  // A shorter history is padded with zeros, so that the time axis stays right.
  const whole = (values: readonly number[]) => {
    const shown = values.slice(-count);
    return [...new Array<number>(count - shown.length).fill(0), ...shown];
  };
  return {
    everySeconds: history.everySeconds,
    untilMs: Date.parse(history.until),
    reading: whole(history.readBytesPerSecond),
    writing: whole(history.writeBytesPerSecond),
    responding: whole(history.responseMs),
  };
}

/** Appends one value for each full interval that has passed, and drops as many old values. */
export function withTraffic(lines: Lines, traffic: Traffic, nowMs: number): Lines {
  const everyMs = lines.everySeconds * 1000;
  const count = Math.floor((nowMs - lines.untilMs) / everyMs);
  if (!(count > 0)) return lines;
  const added = (values: readonly number[], value: number) => {
    const fresh = new Array<number>(Math.min(count, values.length)).fill(value);
    return [...values.slice(fresh.length), ...fresh];
  };
  return {
    ...lines,
    untilMs: lines.untilMs + count * everyMs,
    reading: added(lines.reading, traffic.readBytesPerSecond),
    writing: added(lines.writing, traffic.writeBytesPerSecond),
    responding: added(lines.responding, traffic.responseMs ?? 0),
  };
}
