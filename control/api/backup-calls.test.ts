import assert from "node:assert/strict";
import { test } from "node:test";
import type { AdminReply } from "./api.ts";
import type { ArchiveBackend } from "./backup-api.ts";
import type { archiveCalls } from "./backup-calls.ts";
import type { AdminBackend } from "./backend.ts";
import { callBackend } from "./member-calls.ts";

type ArchiveCallName = keyof typeof archiveCalls;

/** Answers each method with its name and what it was asked. */
const archives = new Proxy({} as ArchiveBackend, {
  get:
    (_target, method) =>
    async (...asked: unknown[]): Promise<AdminReply<never>> => ({
      ok: false,
      fault: { code: "conflict", message: JSON.stringify([method, ...asked]) },
    }),
});

async function answerTo(method: ArchiveCallName, request: object): Promise<unknown> {
  const backend = { archives, ready: async () => ({ ok: true }) } as unknown as AdminBackend;
  const reply = await callBackend(backend, method, request, (bytes) => Buffer.alloc(bytes));
  if (reply.ok) throw new Error("nothing was done");
  const { code, message } = reply.fault;
  return code === "conflict" ? JSON.parse(message) : `${code}: ${message}`;
}

const key = `AGE-SECRET-KEY-1${"Q".repeat(58)}`;
const repository = {
  name: "offsite",
  address: "s3://backup/end",
  endpoint: "https://s3.example.org",
  region: "",
  accessKeyId: "id",
  secretAccessKey: "hunter2",
  encrypt: true,
  identity: "",
  rateBytes: 0,
  brick: 0,
};
const score = "60c5cc2c";
const offsite = { repository: "offsite" };

test("calls about archives reach the cluster with their values", async () => {
  const cases: [ArchiveCallName, object, unknown[]][] = [
    ["RepositoryCreate", repository, ["repositoryCreate", repository]],
    ["RepositoryList", {}, ["repositoryList"]],
    [
      "RepositoryConfirm",
      { name: "offsite", identity: ` ${key.toLowerCase()}\n` },
      ["repositoryConfirm", "offsite", key],
    ],
    ["RepositoryTest", { name: "offsite" }, ["repositoryTest", "offsite"]],
    ["RepositoryForget", { name: "offsite" }, ["repositoryForget", "offsite"]],
    ["RepositoryPrune", { name: "offsite" }, ["repositoryPrune", "offsite"]],
    ["RepositoryVerify", { name: "offsite", share: 0.05 }, ["repositoryVerify", "offsite", 0.05]],
    ["ArchiveCreate", { volumes: ["a"], ...offsite }, ["archiveCreate", ["a"], "offsite"]],
    ["ArchiveList", { volume: "", ...offsite }, ["archiveList", "offsite", ""]],
    ["ArchiveDelete", { score, ...offsite }, ["archiveDelete", "offsite", score]],
    ["ArchiveLock", { score, untilMs: 5, ...offsite }, ["archiveLock", "offsite", score, 5]],
    [
      "ArchiveSchedule",
      { volumes: ["a"], rule: null, ...offsite },
      ["archiveSchedule", ["a"], "offsite", null],
    ],
    [
      "ArchiveRestore",
      { score, volume: "old", ...offsite },
      ["archiveRestore", "offsite", score, "old"],
    ],
    ["Backups", {}, ["backups"]],
  ];
  for (const [method, request, expected] of cases) {
    assert.deepEqual(await answerTo(method, request), expected, method);
  }
});

test("wrong values reach nothing, and secrets are not shown", async () => {
  const cases: [ArchiveCallName, object, RegExp][] = [
    ["RepositoryCreate", { ...repository, address: "backup" }, /^invalid: address "backup" is not/],
    ["RepositoryCreate", { ...repository, address: "s3://x" }, /write a folder such as \/srv/],
    ["RepositoryCreate", { ...repository, endpoint: "s3.example" }, /as in https:\/\/s3/],
    ["RepositoryConfirm", { name: "offsite", identity: "1234" }, /^invalid: identity: must be/],
    ["ArchiveDelete", { score: "60c", ...offsite }, /at least its first 6 digits/],
    [
      "ArchiveSchedule",
      { volumes: ["a"], rule: { everyMs: 1, keep: { daily: 7 } }, ...offsite },
      /^invalid: rule.everyMs 1 must be at least/,
    ],
  ];
  for (const [method, request, message] of cases) {
    assert.match(String(await answerTo(method, request)), message, method);
  }
  const long = { ...repository, secretAccessKey: 5, accessKeyId: 6 };
  assert.match(String(await answerTo("RepositoryCreate", long)), /secretAccessKey: Invalid/);
});
