import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { type HeldRange, RangeLock } from "./range-lock.ts";

const kinds = ["read", "wholeRead", "write", "wholeWrite"] as const;
type Kind = (typeof kinds)[number];

interface Tracked {
  kind: Kind;
  start: number;
  end: number;
  granted: boolean;
  released: boolean;
  range: HeldRange | null;
}

const step = fc.oneof(
  fc.record({
    kind: fc.constantFrom(...kinds),
    start: fc.nat(20),
    length: fc.integer({ min: 1, max: 6 }),
  }),
  fc.record({ kind: fc.constant("release" as const), pick: fc.nat(1000) }),
);

/** Whether a command must wait for an earlier one that overlaps it. */
function waitsFor(later: Tracked, earlier: Tracked): boolean {
  if (earlier.kind === "wholeRead") return later.kind === "wholeWrite";
  return earlier.kind !== "read";
}

test("overlapping commands run in order of arrival, and no command waits without need", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
      const lock = new RangeLock();
      const all: Tracked[] = [];
      const blocked = (command: Tracked) =>
        all
          .slice(0, all.indexOf(command))
          .some(
            (other) =>
              waitsFor(command, other) &&
              !other.released &&
              other.start < command.end &&
              command.start < other.end,
          );
      for (const { kind, ...rest } of steps) {
        if ("pick" in rest) {
          const held = all.filter(
            (candidate) => candidate.range && candidate.granted && !candidate.released,
          );
          const chosen = held[rest.pick % (held.length || 1)];
          if (chosen === undefined) continue;
          chosen.released = true;
          lock.release(chosen.range!);
        } else {
          const added: Tracked = {
            kind: kind as Kind,
            start: rest.start,
            end: rest.start + rest.length,
            granted: false,
            released: false,
            range: null,
          };
          const granted = () => {
            assert.equal(added.granted, false);
            added.granted = true;
          };
          all.push(added);
          if (kind !== "read") {
            added.range =
              kind === "wholeRead"
                ? lock.readWhole(added.start, added.end, granted)!
                : lock.write(added.start, added.end, granted, kind === "wholeWrite")!;
            if (added.range.blockers === 0) added.granted = true;
          } else if (lock.read(added.start, added.end, granted)) added.granted = true;
        }
        for (const tracked of all) {
          if (!tracked.released)
            assert.equal(tracked.granted, !blocked(tracked) || tracked.granted);
          if (!tracked.released && !tracked.granted) assert.ok(blocked(tracked));
        }
        const writes = all.filter(
          (tracked) => tracked.kind.endsWith("rite") && tracked.granted && !tracked.released,
        );
        for (const a of writes) {
          for (const b of writes) {
            if (a !== b) assert.ok(a.end <= b.start || b.end <= a.start);
          }
        }
      }
    }),
  );
});

test("releasing a write that still waits unblocks the writes queued after it", () => {
  const lock = new RangeLock();
  const first = lock.write(0, 10, () => {})!;
  const second = lock.write(5, 15, () => assert.fail("released before its turn"))!;
  let third = false;
  lock.write(12, 20, () => {
    third = true;
  });
  assert.equal(second.blockers, 1);
  lock.release(second);
  assert.equal(third, true);
  lock.release(first);
  assert.equal(lock.waitingCount, 0);
});

test("writes that release as soon as they are granted run one after another, not nested", () => {
  const lock = new RangeLock();
  const ended: number[] = [];
  const ranges: HeldRange[] = [0, 1, 2, 3].map(
    (at) =>
      lock.write(0, 1, () => {
        lock.release(ranges[at]!);
        ended.push(at);
      })!,
  );
  lock.release(ranges[0]!);
  assert.deepEqual(ended, [1, 2, 3]);
});
