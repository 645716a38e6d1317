import assert from "node:assert/strict";
import { test } from "node:test";
import type { RouteContext } from "../admin/route.ts";
import type { BackupBackend, BackupSummary } from "../backup-api.ts";
import { carryOut, findRoute } from "../http/dispatch.ts";
import { backupRoutes } from "./backup-routes.ts";

async function ask(
  backups: Partial<BackupBackend>,
  method: "GET" | "POST",
  url: string,
  input: object = {},
) {
  const [path, query] = url.split("?");
  const found = findRoute(backupRoutes, { method, path: path! });
  assert.ok("route" in found, url);
  const body = Buffer.from(method === "GET" ? "" : JSON.stringify(input));
  const request = { method, path: path!, query: new URLSearchParams(query), body };
  const { status, body: answer } = await carryOut(found, request, {
    backend: { backups },
  } as RouteContext);
  return { status, answer: answer as { [field: string]: unknown } };
}

test("a new repository is encrypted and unlimited unless the caller says otherwise", async () => {
  const asked: unknown[] = [];
  const repositoryCreate: BackupBackend["repositoryCreate"] = async (repository) => {
    asked.push(repository);
    const { name, address, encrypt, rateBytes, brick } = repository;
    const made = { name, address, encrypted: encrypt, confirmed: false, rateBytes, brick };
    return { ok: true, value: { repository: made, recoveryFile: "recoveryFile" } };
  };
  const input = { name: "usb", address: "/srv/backup" };
  const { answer } = await ask({ repositoryCreate }, "POST", "/v1/repositories", input);
  const shown = { ...input, encrypted: true, confirmed: false };
  assert.deepEqual(answer, { repository: shown, recoveryFile: "recoveryFile" });
  const s3 = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" };
  assert.deepEqual(asked, [
    { ...input, ...s3, encrypt: true, identity: "", rateBytes: 0, brick: 0 },
  ]);
});

test("a refused secret is not repeated", async () => {
  const input = {
    name: "usb",
    address: "/srv/backup",
    secretAccessKey: ["hunter2"],
    key: "hunter3",
  };
  const { status, answer } = await ask({}, "POST", "/v1/repositories", input);
  assert.equal(status, 400);
  assert.match(JSON.stringify(answer), /secretAccessKey: .*key: /);
  assert.doesNotMatch(JSON.stringify(answer), /hunter/);
});

test("backups come newest first and in pages, also if several have the same digest", async () => {
  const backupAt = (takenMs: number): BackupSummary => ({
    repository: "usb",
    digest: "60".repeat(32),
    volume: "disk0",
    sizeBytes: 1,
    takenMs,
    clusterId: "",
    lockedUntilMs: 0,
  });
  const backups = [3, 9, 6].map((hour) => backupAt(hour * 3_600_000));
  const backupList = async () => ({ ok: true, value: { backups } }) as const;
  const taken: unknown[] = [];
  for (let after = ""; ; ) {
    const url = `/v1/backups?repository=usb&limit=2${after}`;
    const { answer } = await ask({ backupList }, "GET", url);
    taken.push(
      ...(answer.items as { takenAt: string }[]).map(({ takenAt }) => takenAt.slice(11, 13)),
    );
    if (answer.next === undefined) break;
    after = `&after=${answer.next}`;
  }
  assert.deepEqual(taken, ["09", "06", "03"]);
});

test("a schedule without a rule ends, and times outside the limits are refused", async () => {
  const asked: unknown[] = [];
  const backupSchedule: BackupBackend["backupSchedule"] = async (...values) => {
    asked.push(values);
    return { ok: true, value: { schedules: [] } };
  };
  const post = (more: object) => {
    const input = { volumes: ["disk0"], repository: "usb", ...more };
    return ask({ backupSchedule }, "POST", "/v1/backup-schedules", input);
  };
  await post({});
  await post({ everySeconds: 3600, keep: { daily: 7 } });
  assert.deepEqual(asked, [
    [["disk0"], "usb", null],
    [["disk0"], "usb", { everyMs: 3_600_000, keep: { daily: 7 } }],
  ]);
  const { answer } = await post({ everySeconds: 60, keep: { daily: 7 } });
  assert.match(JSON.stringify(answer), /everySeconds 60 must be from 300, five minutes/);
});
