import assert from "node:assert/strict";
import { test } from "node:test";
import { calendarText } from "../../brick/cluster/records/calendar.ts";
import { calendarSchema, timeZoneSchema } from "./read-calendar.ts";

test("a calendar is read as people write it, and its printed form is valid input", () => {
  const cases = {
    "daily at 02:00": [
      "02:00",
      "2:00",
      "at 2am",
      "Every day at 2 AM",
      " nightly\t02:00 ",
      "mon-sun 2am",
    ],
    "daily at 00:00, 12:00": ["noon and midnight", "daily at 12pm,12am, 0:00"],
    "Sunday at 03:30": ["sun 3:30", "every Sunday at 3:30am", "weekly on Sundays at 03:30"],
    "weekdays at 08:00, 18:30": ["Mon..Fri 6:30 pm, 8am", "every weekday at 8:00 and 18:30"],
    "Saturday, Sunday at 23:59": ["weekends at 23:59", "Saturday to Sunday 11:59pm"],
    "Monday, Tuesday, Thursday, Sunday at 01:00": ["Sun - Tues, thurs at 1am"],
    "monthly on day 1 at 04:00": ["monthly at 4am", "on the first of the month at 04:00"],
    "monthly on day 2, day 15 at 04:00": ["monthly on the 15th and 2nd 4:00", "monthly 2,15 4am"],
    "monthly on the last day at 22:00": ["last day of every month at 10pm", "monthly 31 22:00"],
  };
  for (const [printed, texts] of Object.entries(cases)) {
    for (const text of [printed, ...texts]) {
      assert.equal(calendarText(calendarSchema.parse(text)), printed, text);
    }
  }
});

test("a calendar that is incomplete, ambiguous or partly understood is refused", () => {
  const halfHours = Array.from({ length: 25 }, (_, at) => `${at >> 1}:${at % 2 ? 30 : "00"}`);
  const texts = [
    ...["", "daily", "daily at", "at 2", "weekly at 02:00", "24:00", "2:60", "13pm", "0am", "2:5"],
    ...["s 02:00", "mon-tue-wed 02:00", "mon- 02:00", "daily Sunday 02:00", "02:00 on Sunday"],
    ...["monthly on 32 at 02:00", "monthly on 0 at 02:00", "first Sunday of the month at 02:00"],
    ...["every 2 months at 02:00", "every 3 month at 02:00", "every 2 days at 02:00", "15 02:00"],
    ...["02:00 UTC", "02:00-04:00", "0 2 * * *", "constructor", halfHours.join()],
  ];
  for (const text of texts) {
    assert.match(calendarSchema.safeParse(text).error?.message ?? "", /daily at 02:00/, text);
  }
});

test("a time zone gets the spelling of the IANA database, or is refused", () => {
  const read = (text: string) => timeZoneSchema.safeParse(text).data;
  assert.deepEqual(["europe/berlin ", "utc", "+05:30"].map(read), [
    "Europe/Berlin",
    "UTC",
    "+05:30",
  ]);
  for (const text of ["", "Berlin", "Mars/Olympus", "2027-01-01T00:00Z", "T00:00Z"]) {
    assert.equal(read(text), undefined, text);
  }
});
