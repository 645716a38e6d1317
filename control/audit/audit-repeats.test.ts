import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type AuditDraft,
  AuditRepeats,
  entriesPerCallerMax,
  strangerEntriesMax,
} from "./audit-repeats.ts";

const nowMs = 1_790_000_000_000;
const firstAt = new Date(nowMs).toISOString();
const refused = { from: "10.0.0.5", action: "POST /v1/session", outcome: "sign_in" };
const signIn = { ...refused, who: "user ada", role: "viewer", outcome: "ok" } as const;

/** How many of 1000 requests get an entry at once. */
function admitted(repeats: AuditRepeats, draftOf: (at: number) => AuditDraft, wallMs = nowMs) {
  const all = Array.from({ length: 1000 }, (_, at) => repeats.admit(draftOf(at), wallMs));
  return all.filter(Boolean).length;
}

test("the first of equal requests gets an entry, and one more entry counts the others", () => {
  const read = { ...signIn, role: "operator", action: "GET /v1/snapshots/{name}/data" } as const;
  for (const draft of [refused, signIn, read]) {
    const repeats = new AuditRepeats();
    assert.equal(
      admitted(repeats, () => draft),
      1,
    );
    assert.deepEqual(repeats.takeCounts(), [{ ...draft, count: 999, firstAt }]);
    assert.deepEqual(repeats.takeCounts(), []);
    assert.equal(repeats.admit(draft, nowMs), true);
  }
});

test("a caller that varies its requests uses up only its own allowance, for one day", () => {
  const repeats = new AuditRepeats();
  const varied = (at: number) => ({ ...signIn, from: `10.0.0.${at}` });
  assert.equal(admitted(repeats, varied), entriesPerCallerMax);
  assert.equal(
    admitted(repeats, (at) => ({ ...refused, action: `GET /${at}` })),
    entriesPerCallerMax,
  );
  assert.equal(repeats.admit({ ...signIn, who: "user bob" }, nowMs), true);
  assert.equal(repeats.admit({ ...refused, from: "10.0.0.6" }, nowMs), true);
  const others = { action: "other requests", outcome: "various", count: 900, firstAt };
  assert.deepEqual(repeats.takeCounts(), [{ who: "user ada", role: "viewer", ...others }, others]);
  assert.equal(admitted(repeats, varied), 0);
  assert.equal(admitted(repeats, varied, nowMs + 86_400_000), entriesPerCallerMax);
});

test("strangers at many addresses share one allowance", () => {
  const fromMany = (at: number) => ({ ...refused, from: `2001:db8::${at}` });
  assert.equal(admitted(new AuditRepeats(), fromMany), strangerEntriesMax);
});

test("an operator cannot hide a change or a read behind a flood of refusals", () => {
  const repeats = new AuditRepeats();
  const change = { ...signIn, role: "operator", action: "POST /v1/volumes" } as const;
  const numbered = (more: object) => (at: number) => ({ ...change, fields: { at }, ...more });
  assert.equal(admitted(repeats, numbered({ outcome: "invalid" })), entriesPerCallerMax);
  assert.equal(
    admitted(repeats, () => change),
    1000,
  );
  assert.equal(admitted(repeats, numbered({ outcome: "unavailable" })), 1000);
  assert.equal(admitted(repeats, numbered({ action: "GET /v1/snapshots/{name}/data" })), 1000);
});
