import assert from "node:assert/strict";
import { test } from "node:test";
import type { AdminReply } from "./api.ts";
import type { AdminBackend } from "./backend.ts";
import type { BackupBackend } from "./backup-api.ts";
import type { backupCalls } from "./backup-calls.ts";
import { callBackend } from "./member-calls.ts";

type BackupCallName = keyof typeof backupCalls;

/** Answers each method with its name and what it was asked. */
const backups = new Proxy({} as BackupBackend, {
  get:
    (_target, method) =>
    async (...asked: unknown[]): Promise<AdminReply<never>> => ({
      ok: false,
      fault: { code: "conflict", message: JSON.stringify([method, ...asked]) },
    }),
});

async function answerTo(method: BackupCallName, request: object): Promise<unknown> {
  const backend = { backups, ready: async () => ({ ok: true }) } as unknown as AdminBackend;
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
const digest = "60c5cc2c";
const offsite = { repository: "offsite" };

test("calls about backups reach the cluster with their values", async () => {
  const cases: [BackupCallName, object, unknown[]][] = [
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
    ["BackupCreate", { volumes: ["a"], ...offsite }, ["backupCreate", ["a"], "offsite"]],
    ["BackupList", { volume: "", ...offsite }, ["backupList", "offsite", ""]],
    ["BackupDelete", { digest, ...offsite }, ["backupDelete", "offsite", digest]],
    ["BackupLock", { digest, untilMs: 5, ...offsite }, ["backupLock", "offsite", digest, 5]],
    [
      "BackupSchedule",
      { volumes: ["a"], rule: null, ...offsite },
      ["backupSchedule", ["a"], "offsite", null],
    ],
    [
      "BackupRestore",
      { digest, volume: "old", ...offsite },
      ["backupRestore", "offsite", digest, "old"],
    ],
    ["BackupStatuses", {}, ["backups"]],
  ];
  for (const [method, request, expected] of cases) {
    assert.deepEqual(await answerTo(method, request), expected, method);
  }
});

test("wrong values reach nothing, and secrets are not shown", async () => {
  const cases: [BackupCallName, object, RegExp][] = [
    ["RepositoryCreate", { ...repository, address: "backup" }, /^invalid: address "backup" is not/],
    ["RepositoryCreate", { ...repository, address: "s3://x" }, /write a folder such as \/srv/],
    ["RepositoryCreate", { ...repository, endpoint: "s3.example" }, /as in https:\/\/s3/],
    ["RepositoryConfirm", { name: "offsite", identity: "1234" }, /^invalid: identity: must be/],
    ["BackupDelete", { digest: "60c", ...offsite }, /at least its first 6 digits/],
    [
      "BackupSchedule",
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
