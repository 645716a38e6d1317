import assert from "node:assert/strict";
import { test } from "node:test";
import { dateTimeText, dayText, isoText, spanText } from "./date-time.ts";
import { megabytes, milliseconds, partText, sizeText } from "./size.ts";
import { counted, firstOf, listed, sentence } from "./words.ts";

const gib = 1024 ** 3;
const tib = 1024 ** 4;

test("a size is rounded to two or three digits, with a binary unit", () => {
  assert.equal(sizeText(0), "0 B");
  assert.equal(sizeText(1), "1 B");
  assert.equal(sizeText(901.2 * gib), "901 GiB");
  assert.equal(sizeText(999.4 * gib), "999 GiB");
  assert.equal(sizeText(1000 * gib), "1000 GiB");
  assert.equal(sizeText(1023.6 * gib), "1 TiB");
  assert.equal(sizeText(7.64 * tib), "7.6 TiB");
  assert.equal(sizeText(9.97 * tib), "10 TiB");
  assert.equal(sizeText(5000 * 1024 * tib), "5000 PiB");
});

test("used space is shown in the same unit as the capacity, unless it is much smaller", () => {
  assert.equal(partText(5 * tib, 8 * tib), "5 of 8 TiB");
  assert.equal(partText(0.12 * tib, 8 * tib), "123 GiB of 8 TiB");
  assert.equal(partText(12 * gib, 8 * tib), "12 GiB of 8 TiB");
  assert.equal(partText(0, 8 * tib), "0 of 8 TiB");
});

test("rates are always in MB/s, and response times in ms", () => {
  assert.deepEqual([0, 40_000, 60_000, 2.84e6, 123.4e6].map(megabytes), [
    "0",
    "0",
    "0.1",
    "2.8",
    "123",
  ]);
  assert.deepEqual([undefined, 0.01, 0.55, 12.3].map(milliseconds), ["–", "<0.1", "0.6", "12"]);
});

test("times in the last hour are relative, and older ones have a day and a time", () => {
  const now = new Date(2026, 11, 24, 10, 47);
  const text = (...at: [number, number, number]) => dateTimeText(new Date(2026, 11, ...at), now);
  assert.equal(text(24, 10, 47), "Just now");
  assert.equal(text(24, 10, 40), "7 min ago");
  assert.equal(text(24, 8, 5), "Today, 08:05");
  assert.equal(text(23, 17, 20), "Yesterday, 17:20");
  assert.equal(text(22, 11, 48), "Tue, 11:48");
  assert.equal(text(2, 9, 0), "2 Dec, 09:00");
  assert.equal(dayText(new Date(2026, 11, 25), now), "Tomorrow");
  assert.equal(dayText(new Date(2027, 11, 24), now), "24 Dec 2027");
  assert.equal(isoText(now), "2026-12-24 10:47:00");
});

test("a duration is rounded to seconds, minutes, hours or days", () => {
  const texts = [0, 40, 59 * 60, 3600, 12_600, 40_000, 200_000].map(spanText);
  assert.deepEqual(texts, ["1 s", "40 s", "59 min", "1 h", "3 h 30 min", "11 h", "2 days"]);
});

test("counts, lists and sentences are formatted as English text", () => {
  assert.deepEqual([counted(1, "host"), counted(1000, "volume")], ["1 host", "1,000 volumes"]);
  assert.equal(listed(["brick 1", "brick 2", "brick 4"]), "brick 1, brick 2 and brick 4");
  assert.equal(firstOf(["a", "b", "c"], 3), "a, b, c");
  assert.equal(firstOf(["a", "b", "c", "d"], 3), "a, b and 2 more");
  assert.equal(sentence("brick 3 is down"), "Brick 3 is down.");
});
