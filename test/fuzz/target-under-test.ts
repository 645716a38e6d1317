import { targetNameOf } from "../../brick/logical-unit/target-name.ts";
import type { Prng } from "../../brick/platform/prng.ts";
import { followAuthority } from "../../iscsi/follow-authority.ts";
import type { Proof } from "../../iscsi/login/authority.ts";
import { type LogicalUnit, makeLogicalUnit } from "../../iscsi/scsi/logical-unit.ts";
import { makePortalGroup } from "../../iscsi/session/portal-group.ts";
import type { PortalGroup, TargetMetrics } from "../../iscsi/session/session-state.ts";
import { TestAuthority } from "../../iscsi/testing/authority.ts";
import { ManualClock } from "../../iscsi/testing/initiator.ts";
import { memoryDirectory } from "../../iscsi/testing/memory-volume.ts";
import {
  commandWindow,
  immediateTasksMax,
  loginPenaltiesMax,
  sessionDataBytesMax,
  unsentBytesMax,
} from "../../iscsi/wire/limits.ts";
import { FuzzVolume } from "./fuzz-volume.ts";
import { demand } from "./violation.ts";

/**
 * The fuzzed target and its volumes. Hostile initiators use `wild`, well-behaved ones use `calm`,
 * and only the session that verifies its data (innocent.ts) uses `innocent`.
 */

const volumeBytes = { wild: 64 << 20, calm: 64 << 20, innocent: 1 << 20 } as const;
export type VolumeRole = keyof typeof volumeBytes;
const volumeRoles = ["wild", "calm", "innocent"] as const;

export interface TargetUnderTest {
  readonly portalGroup: PortalGroup;
  readonly clock: ManualClock;
  readonly authority: TestAuthority;
  readonly volumes: ReadonlyMap<VolumeRole, FuzzVolume>;
  /** The initiators' model of each logical unit, used to generate valid commands. */
  readonly imagined: ReadonlyMap<VolumeRole, LogicalUnit>;
}

/** Initiators that must authenticate, all with the same account. */
export const guardedNames = ["iqn.2026-11.test:guarded", "iqn.2026-11.test:lawful-guarded"];
export const guardedAccount = { user: "guard", secret: Buffer.from("sixteen bytes of") };
export const guardedProof: Proof = {
  method: "chap",
  account: {
    ...guardedAccount,
    algorithms: [8, 7],
    mutual: { user: "target", secret: Buffer.from("sixteen others of") },
  },
};

const portalGroupTag = 7;
const commandDataBytes = 96 << 20;

export function makeTarget(prng: Prng, metrics: TargetMetrics): TargetUnderTest {
  const volumes = new Map<VolumeRole, FuzzVolume>();
  const imagined = new Map<VolumeRole, LogicalUnit>();
  for (const [index, name] of volumeRoles.entries()) {
    const volume = new FuzzVolume({
      name,
      sizeBytes: volumeBytes[name],
      uuid: `${index}`.repeat(32),
      prng: prng.fork(),
      faultChance: name === "innocent" ? 0 : 0.02,
    });
    volumes.set(name, volume);
    imagined.set(name, makeLogicalUnit({ volume, targetName: targetNameOf(name), portalGroupTag }));
  }
  const clock = new ManualClock();
  const directory = memoryDirectory([...volumes.values()]);
  const authority = new TestAuthority(directory);
  for (const name of guardedNames) authority.proofs.set(name, guardedProof);
  const secrets = prng.fork();
  const portalGroup = makePortalGroup({
    directory,
    authority,
    commandDataBytes,
    tag: portalGroupTag,
    announce: "192.0.2.1:3260",
    clock,
    log: () => {},
    metrics,
    secretBytes: (lengthBytes) => secrets.fill(Buffer.alloc(lengthBytes)),
  });
  followAuthority(portalGroup);
  return { portalGroup, clock, authority, volumes, imagined };
}

/** Checks that none of the target's queues and maps has grown beyond its limit. */
export function checkBounds({ portalGroup }: TargetUnderTest): void {
  demand(portalGroup.throttle.size <= loginPenaltiesMax, `${portalGroup.throttle.size} penalties`);
  for (const {
    tasks,
    held,
    fence,
    immediateTasks,
    connection,
    admittedBytes,
  } of portalGroup.sessions.values()) {
    demand(tasks.size <= commandWindow + immediateTasksMax, `a session of ${tasks.size} tasks`);
    demand(held.size <= commandWindow, `${held.size} requests are held for their turn`);
    const fenced = fence?.length ?? 0;
    demand(fenced <= commandWindow + 2 * immediateTasksMax, `${fenced} requests wait for a reset`);
    demand(immediateTasks <= immediateTasksMax, `${immediateTasks} immediate tasks`);
    const owed = connection.outbox.queuedBytes + connection.unsentBytes;
    const owedMax = unsentBytesMax + 2 * sessionDataBytesMax;
    demand(owed <= owedMax, `${owed} B are owed to one initiator`);
    demand(admittedBytes >= 0, "admitted bytes below zero");
  }
}

/** Whether the target has released all state of closed connections. */
export function isAtRest({ portalGroup, volumes }: TargetUnderTest): boolean {
  const { sessions, nexuses, units, pendingChallenges: challenges } = portalGroup;
  const tables = sessions.size + nexuses.size + units.size + challenges.size;
  const waiting = [...volumes.values()].reduce((sum, volume) => sum + volume.waitingCount, 0);
  return tables + waiting === 0 && portalGroup.freeDataBytes === commandDataBytes;
}
