import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { apply } from "../cluster-machine.ts";
import type { Command } from "../commands.ts";
import { deletion, TestCluster, uuid } from "../testing/test-cluster.ts";

const [host, name, id] = ["iqn.2026-12.example:sql", "payroll", "a".repeat(16)];
const volume = uuid(7);
const creation = {
  type: "createVolume",
  name,
  uuid: volume,
  sizeBytes: 2 ** 20,
  copies: 1,
  degradedWrites: true,
} as const;

/** What anybody can ask for without an option that names the risk. The fingerprint says who did. */
function commandsOf(fingerprint: string): Command[] {
  const secret = { sealed: "ab".repeat(48), fingerprint };
  const chap = { user: "sql", secret, weakest: "sha256", mutual: null } as const;
  const grant = { type: "allowVolume", name, initiator: host, lun: null } as const;
  return [
    ...[undefined, "thief", "office"].flatMap((project): Command[] => [
      { ...creation, project },
      { type: "setInitiator", name: host, chap, replace: true, project },
      { type: "setInitiator", name: host, chap: null, replace: true, project },
      { type: "moveHost", name: host, project },
      { type: "moveVolume", name, project },
    ]),
    ...[grant, { ...grant, secret }, deletion(volume), deletion(volume, 1000)],
    { type: "denyVolume", name, initiator: host },
    { type: "removeInitiator", name: host },
    { type: "restoreVolume", uuid: volume, name },
    { type: "addAttachToken", id, uuid: volume, lifeMs: 1000 },
    { type: "useAttachToken", id, name: host, chap },
  ];
}

function factsOf({ volumes, deleted, initiators, attachTokens }: ClusterState) {
  const kept = volumes[name] ?? deleted[volume];
  const [grant, record] = [kept?.access[host], initiators[host]];
  return {
    exists: [volumes[name], kept, grant, record, attachTokens[id]].map(Boolean),
    owners: [kept?.project, record?.project, attachTokens[id]?.project],
    secrets: [grant?.secret?.fingerprint, record?.chap?.secret.fingerprint],
    opensTo: grant && (grant.secret ?? record?.chap?.secret)?.fingerprint,
  };
}

test("no order of a tenant's and an admin's commands lets the tenant's secret open another's volume", () => {
  const cluster = new TestCluster(1);
  for (const name of ["thief", "office"]) cluster.ok({ type: "createProject", name });
  const commands = [
    ...commandsOf("admin"),
    ...commandsOf("thief").map((it) => ({ ...it, scope: "thief" })),
  ];
  const reached = new Map([["", { state: cluster.state, path: "" }]]);
  for (const before of reached.values()) {
    for (const command of commands) {
      const { state } = apply(before.state, command);
      const [facts, path] = [factsOf(state), `${before.path} ${command.type}`];
      assert.ok(facts.opensTo !== "thief" || facts.owners[0] === "thief", path);
      const key = JSON.stringify(facts);
      if (!reached.has(key)) reached.set(key, { state, path });
    }
  }
  assert.ok([...reached.values()].some(({ state }) => factsOf(state).opensTo === "thief"));
});
