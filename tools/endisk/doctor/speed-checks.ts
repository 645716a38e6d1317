import { type Finding, ok, warning } from "./findings.ts";

/**
 * On cheap hardware, the link limits large writes, and the flush limits small ones. These findings
 * name both, and the rates that follow. They are upper bounds: other machines may be slower.
 */

export interface LinkFacts {
  /** The device that has an address, which may be a bridge or a bond. */
  readonly device: string;
  /** The speed of the fastest network adapter below it. Null if none tells. */
  readonly megabits: number | null;
}

export const speedCheck = "speed";

/** What Ethernet, IP and TCP leave of a link with an MTU of 1500. */
const payloadShare = 1448 / 1538;
const megabitsMin = 1000;
/** One turn of a disk with 5400 rpm takes 11 ms, and a flush should need no more than three. */
const flushMsMax = 35;
/** A faster flush is a small part of a write, so a rate computed from it would mislead. */
const flushMsLimiting = 0.5;

export function judgeLinks(links: readonly LinkFacts[]): Finding[] {
  const known = links.flatMap(({ device, megabits }) =>
    megabits === null ? [] : judgeLink(device, megabits),
  );
  if (known.length > 0) return known;
  const text = `the link's speed is unknown; each Gbit/s carries ${largeWritesText(1000)}`;
  return [ok(speedCheck, text)];
}

function judgeLink(device: string, megabits: number): Finding {
  const speed = megabits < 1000 ? `${megabits} Mbit/s` : `${megabits / 1000} Gbit/s`;
  const text = `${device} runs at ${speed}: a volume gets ${largeWritesText(megabits)}`;
  if (megabits >= megabitsMin) return ok(speedCheck, text);
  return warning(speedCheck, text, `ethtool ${device}  # check the cable and the switch's port`);
}

function largeWritesText(megabits: number): string {
  return `at most ${Math.floor((payloadShare * megabits) / 8)} MB/s of large writes`;
}

export function judgeFlush(path: string, flushMs: number): Finding {
  const flush = `a flush in ${path} takes ${flushMs.toFixed(flushMs < flushMsLimiting ? 2 : 1)} ms`;
  if (flushMs < flushMsLimiting) {
    return ok(speedCheck, `${flush}: network and processor limit small writes more than that`);
  }
  const rate = Number((1000 / flushMs).toPrecision(2));
  const text = `${flush}: a volume with its map there gets at most ${rate} lone small writes a second`;
  if (flushMs <= flushMsMax) return ok(speedCheck, text);
  const remedy = "iostat -x 1  # if nothing else keeps the disk busy, use a faster one";
  return warning(speedCheck, text, remedy);
}
