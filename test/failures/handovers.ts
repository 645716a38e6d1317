import { setTimeout as sleep } from "node:timers/promises";
import { hangMsMax } from "../harness/wait-io.ts";
import type { Round } from "./rounds.ts";
import { inTurn, plainly, type Scenario, silent, unharmed } from "./scenarios.ts";
import { SickDisks } from "./sick-disks-io.ts";
import type { Stage } from "./stage-io.ts";

/** Bricks that leave the write path without a wait for their lease. The host's portal stays. */

const roles = ["replica", "leader", "gateway"] as const;
type Role = (typeof roles)[number];

/** Longer than I/O may pause, and long enough for the brick to be marked down. */
const hungMs = 15_000;
const slowMs = 500;
/** Longer than a lease, so that the pause of the event includes what its expiry causes. */
const awayMs = 3_000;
const namedMsMax = 10_000;

export const handoverScenarios: readonly Scenario[] = [
  {
    name: "stop",
    about: "SIGTERM of a backup replica, the Raft leader and the gateway in turn",
    rounds: 10,
    promised: { ...unharmed, eventPauseMsMax: 250 },
    // At the usual rate, new bricks saturate two cores, and commands take 200 ms without any event.
    begin: plainly({ commandsPerSecond: 100 }, (stage, round) =>
      strike(stage, round, roles, async (victim) => {
        await stage.stopBrick(victim);
        await sleep(awayMs);
        await stage.startAgain(victim);
      }),
    ),
  },
  {
    name: "kill-replica",
    about: "kill -9 of a backup replica that is neither the gateway nor the Raft leader",
    rounds: 10,
    promised: { ...unharmed, eventPauseMsMax: 1_000 },
    begin: plainly({}, (stage, round) =>
      strike(stage, round, ["replica"], async (victim) => {
        await stage.kill(victim);
        await sleep(awayMs);
        await stage.startAgain(victim);
      }),
    ),
  },
  {
    name: "disk-hangs",
    about: "writes hang for 15 s on the disk of a replica, the leader and the gateway in turn",
    rounds: 10,
    promised: silent,
    begin: withSickDisk("disk_hung", hangMsMax, () => sleep(hungMs)),
  },
  {
    name: "disk-slow",
    about: "each write takes 500 ms on the disk of a replica, the leader and the gateway in turn",
    rounds: 10,
    promised: { ...silent, slowMsMax: 30_000 },
    begin: withSickDisk("disk_slow", slowMs, (stage) => stage.waitLatencyBelow(slowMs / 2)),
  },
];

/** Delays a brick's writes until `endure` resolves. Status must then show the problem `code`. */
function withSickDisk(
  code: string,
  delayMs: number,
  endure: (stage: Stage) => Promise<void>,
): Scenario["begin"] {
  return async () => {
    const disks = await SickDisks.make();
    const play = (stage: Stage, round: number) =>
      strike(stage, round, roles, async (victim) => {
        const { cluster } = stage;
        const isNamed = async () => {
          const { problems } = (await cluster.status()).health;
          return problems.some((it) => it.code === code && it.subject === `brick ${victim}`);
        };
        await stage.aboutToFail();
        disks.delayWrites(victim, delayMs);
        try {
          await endure(stage);
          await cluster.waitFor(`${code} of brick ${victim}`, isNamed, { limitMs: namedMsMax });
        } finally {
          disks.delayWrites(victim, 0);
        }
        if (round > 0) {
          // The wait for a recovered disk doubles with each relapse. A restart skips it.
          await stage.stopBrick(victim);
          return stage.startAgain(victim);
        }
        await stage.rejoin([victim], () =>
          cluster.waitFor(`the end of ${code}`, async () => !(await isNamed())),
        );
      });
    const options = { bricks: 3, copies: 2, machines: disks };
    return { options, round: play, end: async () => disks.dispose() };
  };
}

/** Runs a round whose victim has the next of these roles. */
async function strike(
  stage: Stage,
  round: number,
  among: readonly Role[],
  act: (victim: number) => Promise<void>,
): Promise<Round> {
  const role = among[round % among.length]!;
  const bricks = await assignRoles(stage, role);
  const victim = bricks[role]!;
  const portal = role === "gateway" ? inTurn(stage, round, [victim])[0]! : bricks.gateway!;
  const held = roles.filter((it) => bricks[it] === victim).join(" and ");
  const measured = await stage.round([portal], () => act(victim));
  return { ...measured, victim: `brick ${victim} (${held})` };
}

/**
 * Moves the volume until a brick has the role, and the gateway leads all shards, as it does in a
 * steady cluster. Every shard belongs to the only volume.
 */
async function assignRoles(stage: Stage, role: Role) {
  let found: { [role in Role]?: number | undefined } = {};
  await stage.cluster.waitFor(`a brick that is ${role}`, async () => {
    const { bricks, shards } = await stage.cluster.status();
    const holders = bricks
      .map(({ number, leader, shards }) => ({ number, leader, led: 0, replicas: 0, ...shards }))
      .filter(({ replicas }) => replicas > 0)
      .sort((a, b) => b.replicas - a.replicas || b.led - a.led);
    const gateway = {
      // A leader with all backup replicas would leave none for a third brick.
      replica: holders.find((it) => it.leader && it.replicas === shards.total) ?? holders[0],
      leader: holders.find((it) => !it.leader),
      gateway: holders[0],
    }[role];
    if (gateway === undefined || !(await stage.cluster.moveGateway("disk0", gateway.number)))
      return false;
    found = {
      replica: holders.find((it) => it !== gateway && !it.leader)?.number,
      leader: bricks.find((it) => it.leader)?.number,
      gateway: gateway.number,
    };
    const replicas = holders.reduce((sum, it) => sum + it.replicas, 0);
    const isSteady = shards.healthy === shards.total && replicas === 2 * shards.total;
    return isSteady && gateway.led === shards.total && found[role] !== undefined;
  });
  return found;
}
