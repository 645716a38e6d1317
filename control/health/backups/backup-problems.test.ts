import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupScene } from "../../state/testing/backup-scene.ts";
import type { HealthInput } from "../health-input.ts";
import { backupProblems } from "./backup-problems.ts";

test("a repository is a problem once no check of it has completed for two days", () => {
  const { state } = new BackupScene();
  const isReported = (hours: number) => {
    const wallMs = state.repositories.offsite!.tendedMs + hours * 3_600_000;
    const facts = { state, wallMs, stats: new Map() } as Partial<HealthInput> as HealthInput;
    return backupProblems(facts).some(({ code }) => code === "repository_unchecked");
  };
  // A check that lies in the future was noted while the clock was ahead.
  assert.deepEqual([47, 48, -48].map(isReported), [false, true, true]);
});
