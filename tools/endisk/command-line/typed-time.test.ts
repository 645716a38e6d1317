import assert from "node:assert/strict";
import { test } from "node:test";
import { readFutureTime, readPastTime } from "./typed-time.ts";

process.env.TZ = "Europe/Berlin";
/** A Monday. The clocks went forward in the night before Sunday. */
const nowMs = Date.parse("2027-03-29T10:30:15+02:00");
const secondOf = (ms = 0) => ms - (ms % 1000);

test("a past time is read in the machine's zone, also across a change of the clocks", () => {
  for (const [text, time] of Object.entries({
    "yesterday 14:00": "2027-03-28T14:00+02:00",
    " Yesterday at 2pm ": "2027-03-28T14:00+02:00",
    "yesterday 1:00": "2027-03-28T01:00+01:00",
    "yesterday 14:00 UTC": "2027-03-28T14:00Z",
    "yesterday noon": "2027-03-28T12:00+02:00",
    yesterday: "2027-03-28T00:00+01:00",
    "14:00": "2027-03-28T14:00+02:00",
    "9:00": "2027-03-29T09:00+02:00",
    "2027-01-05 9:00": "2027-01-05T09:00+01:00",
    "5 Jan 9:00": "2027-01-05T09:00+01:00",
    "5 April": "2026-04-05T00:00+02:00",
    Tuesday: "2027-03-23T00:00+01:00",
    "last friday 18:00": "2027-03-26T18:00+01:00",
    now: "2027-03-29T10:30:15+02:00",
    "1 hour ago": "2027-03-29T09:30:15+02:00",
    "an hour ago": "2027-03-29T09:30:15+02:00",
    "15m": "2027-03-29T10:15:15+02:00",
    "1.5h": "2027-03-29T09:00:15+02:00",
    "2 days": "2027-03-27T09:30:15+01:00",
    "1mo ago": "2027-02-28T10:30:15+01:00",
  })) {
    assert.equal(secondOf(readPastTime(text, nowMs).value), Date.parse(time), text);
  }
});

test("a future time counts months and years by the calendar", () => {
  for (const [text, time] of Object.entries({
    "6mo": "2027-09-29T10:30:15+02:00",
    "7y": "2034-03-29T10:30:15+02:00",
    "in 2 weeks": "2027-04-12T10:30:15+02:00",
    "6min": "2027-03-29T10:36:15+02:00",
    "9:00": "2027-03-30T09:00+02:00",
    Sunday: "2027-04-04T00:00+02:00",
    "1 Feb": "2028-02-01T00:00+01:00",
  })) {
    assert.equal(readFutureTime(text, nowMs).value, Date.parse(time), text);
  }
});

test("a time is never guessed from an ambiguous, vague or partly understood text", () => {
  assert.match(readFutureTime("6m", nowMs).fault!, /6min for minutes, or 6mo for months/);
  for (const text of ["01/02/2027", "1.2.2027", "1-2-27 14:00", "yesterday 1/2"]) {
    assert.match(readPastTime(text, nowMs).fault!, /is ambiguous/, text);
  }
  const vague = ["yesterday evening", "March", "yesterday 25:00", "yesterdy 14:00", "31 Feb", "14"];
  for (const text of [...vague, "14:00 - 15:00", "9999y", "x".repeat(100_000)]) {
    assert.match(readPastTime(text, nowMs).fault ?? "", /is not a time/, text.slice(0, 20));
  }
});
