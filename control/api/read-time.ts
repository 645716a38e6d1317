import { z } from "zod";

/**
 * Parses times for the command line and the API. Every time that END prints must be valid input.
 */

/** The end of the year 9999, the last time that RFC 3339 can express. */
const wallMsMax = Date.UTC(10_000, 0) - 1;

/** Milliseconds since 1970. */
export const wallTime = z.int().min(0).max(wallMsMax, "must be before the year 10000");

export interface GivenTime {
  /** Milliseconds since 1970. */
  readonly ms: number;
  /**
   * The last millisecond that the text covers. A time without a fraction covers its whole second,
   * so that it matches a snapshot whose time was printed without the fraction.
   */
  readonly lastMs: number;
  /** False if the text had no zone, and was read as this machine's local time. */
  readonly hasZone: boolean;
}

const timeForm =
  /^(\d{4}-\d{2}-\d{2})(?:[ T](\d{1,2}:\d{2})(?:(:\d{2})(?:[.,](\d{1,9}))?)? ?(Z|UTC|[+-]\d{2}:?\d{2})?)?$/;

/**
 * Parses RFC 3339, also with a space for the T, and without seconds, time or zone. Returns null
 * unless the text is a time in the years 1970 to 9999.
 */
export function readTime(text: string): GivenTime | null {
  const [, date, time = "00:00", seconds = ":00", fraction, zone = ""] = timeForm.exec(text) ?? [];
  const dayMs = Date.parse(`${date}T00:00Z`);
  // Reject impossible dates, which Date would roll over (February 31 into March).
  if (Number.isNaN(dayMs) || !new Date(dayMs).toISOString().startsWith(date!)) return null;
  const offset = zone === "UTC" ? "Z" : zone.replace(/(\d{2})(\d{2})$/, "$1:$2");
  const millis = (fraction ?? "").padEnd(3, "0").slice(0, 3);
  const ms = Date.parse(`${date}T${time.padStart(5, "0")}${seconds}.${millis}${offset}`);
  if (!wallTime.safeParse(ms).success) return null;
  return { ms, lastMs: fraction === undefined ? ms + 999 : ms, hasZone: zone !== "" };
}

/** A time in an API request. It needs a zone, since the brick's may differ from the caller's. */
export const timeField = z
  .string()
  .meta({ format: "date-time" })
  .transform((text, context) => {
    const time = readTime(text);
    if (time?.hasZone === true) return time;
    const message = 'is not a time with its zone, as in "2026-12-24T13:30:00Z"';
    context.addIssue({ code: "custom", message });
    return z.NEVER;
  });
