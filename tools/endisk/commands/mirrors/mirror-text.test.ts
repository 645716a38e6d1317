import assert from "node:assert/strict";
import { test } from "node:test";
import type { Mirror } from "../../../../control/api/resources/mirror-resources.ts";
import { forcedFailoverText } from "./mirror-text.ts";

test("a forced failover at a fenced site does not claim the other site's writes", () => {
  const before = { name: "db", site: "oslo", syncedAt: "2026-01-01T00:00:00.000Z", volumes: [] };
  const textAs = (role: string) => forcedFailoverText({ ...before, role } as unknown as Mirror);
  assert.match(textAs("secondary"), /^It has all that oslo wrote before 2026.*\nWARNING/);
  assert.match(textAs("fenced"), /^It lacks whatever oslo has written.*\nWARNING/);
});
