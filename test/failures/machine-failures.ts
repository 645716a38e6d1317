import assert from "node:assert/strict";
import { closeSync, globSync, openSync, readdirSync, rmSync, statSync, writeSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../brick/sizes.ts";
import type { ProblemCode } from "../../control/health/problem-codes.ts";
import { run } from "../harness/run-tool-io.ts";
import { hangMsMax, succeeds } from "../harness/wait-io.ts";
import { mtu, numbers, type ThreeMachines } from "./three-machines-io.ts";

/**
 * Every way in which one machine fails. test/operators/one-machine.test.ts goes through the rows on
 * real bricks, and docs/failures.md has the same table.
 */

export interface Strike {
  readonly machines: ThreeMachines;
  readonly victim: number;
  readonly survivors: readonly number[];
  /** Stops the hosts, lets `act` take the whole cluster down and up, and starts them again. */
  withoutHosts(act: () => Promise<void>): Promise<void>;
}

export interface MachineFailure {
  /** The first cell of the row in docs/failures.md. */
  readonly what: string;
  /** The problem by which status must name the cause. */
  readonly problem: ProblemCode;
  strike(strike: Strike): unknown;
  /** Ends the failure, if that takes more than a sound network and a start of the brick. */
  end?(strike: Strike): unknown;
  /** True if the machine loses data, which END then copies. */
  readonly losesData?: true;
  /** True if the machine does not come back whole, so that the next row needs a new cluster. */
  readonly isFinal?: true;
  /** True if the victim is the witness. */
  readonly hitsWitness?: true;
}

/** A log batch is written far more often, but an idle replica may get none. */
const tearMsMax = 1500;
/** Peers have a brick's progress on their disks after six seconds. */
const sightingMs = 8000;

const slotFiles = ({ machines, victim }: Strike) =>
  globSync(join(machines.cluster.brickFolder(victim), "store/log/slots-*"));

const delayedWrites = (delayMs: number) => ({
  strike: ({ machines, victim }: Strike) => machines.sickDisks.delayWrites(victim, delayMs),
  end: ({ machines, victim }: Strike) => machines.sickDisks.delayWrites(victim, 0),
});

export const machineFailures: readonly MachineFailure[] = [
  {
    what: "It is shut down",
    problem: "brick_down",
    strike: ({ machines, victim }) => machines.shutDown(victim),
  },
  {
    what: "Its brick crashes",
    problem: "brick_down",
    strike: ({ machines, victim }) => machines.kill(victim),
  },
  {
    what: "It loses power",
    problem: "brick_down",
    strike: ({ machines, victim }) => machines.cutPower(victim),
  },
  {
    what: "It freezes",
    problem: "brick_down",
    strike: ({ machines, victim }) => machines.cluster.signal(victim, "SIGSTOP"),
    end: ({ machines, victim }) => machines.cluster.signal(victim, "SIGCONT"),
  },
  {
    what: "It is the witness, and loses power",
    problem: "brick_down",
    hitsWitness: true,
    strike: ({ machines, victim }) => machines.cutPower(victim),
  },
  {
    what: "It stays off after a power cut of all, which tore writes",
    problem: "brick_down",
    async strike({ machines, survivors, withoutHosts }) {
      const { sickDisks, cluster } = machines;
      const writing = survivors.filter((number) => machines.dataBricks.includes(number));
      const haveTorn = () => writing.filter((number) => sickDisks.hasTorn(number));
      await withoutHosts(async () => {
        for (const number of writing) sickDisks.tearNextWrite(number);
        const isAllTorn = () => haveTorn().length === writing.length;
        await succeeds(cluster.waitFor("torn writes", isAllTorn, { limitMs: tearMsMax }));
        await machines.cutPower(...numbers);
        assert.notDeepEqual(haveTorn(), [], "no write was torn");
        for (const number of writing) sickDisks.stopTearing(number);
        await machines.network.heal();
      });
      for (const number of survivors) cluster.restartBrick(number);
    },
  },
  {
    what: "It stays off after a shutdown of all, which it left last",
    problem: "brick_down",
    async strike({ machines, victim, survivors, withoutHosts }) {
      await withoutHosts(async () => {
        await Promise.all(machines.hosts.map((host) => host.stop()));
        const [first, second] = survivors.toSorted();
        for (const number of [first!, victim, second!]) await machines.shutDown(number);
      });
      for (const number of survivors) machines.cluster.restartBrick(number);
    },
  },
  {
    what: "Its network fails",
    problem: "brick_down",
    strike: ({ machines, victim }) => machines.network.cut(victim),
  },
  {
    what: "It sends packets, but receives none",
    problem: "brick_down",
    strike: ({ machines, victim }) => machines.network.dropArriving(victim, ""),
  },
  {
    what: "It cannot reach one other machine",
    problem: "link_broken",
    strike: ({ machines, victim, survivors }) =>
      machines.network.cut(victim, survivors.slice(0, 1)),
  },
  {
    what: "Its path loses large packets, as with a smaller MTU",
    problem: "network_faulty",
    strike: ({ machines, victim }) => machines.network.disturb(victim, `meta length > ${mtu - 50}`),
  },
  {
    what: "Its link loses a quarter of all packets",
    problem: "network_faulty",
    strike: ({ machines, victim }) => machines.network.disturb(victim, "numgen random mod 4 == 0"),
  },
  {
    what: "Nobody can connect to its address",
    problem: "address_unreachable",
    async strike({ machines, victim }) {
      await machines.network.dropArriving(victim, "tcp flags & (syn | ack) == syn");
      await machines.kill(victim);
      machines.cluster.restartBrick(victim);
    },
  },
  { what: "Its disk hangs", problem: "disk_hung", ...delayedWrites(hangMsMax) },
  { what: "Its disk is very slow", problem: "disk_slow", ...delayedWrites(500) },
  {
    what: "Its disk refuses writes",
    problem: "brick_down",
    losesData: true,
    async strike({ machines, victim }) {
      await machines.disk(victim).turnReadOnly();
      await machines.cluster.waitGone(victim);
      await machines.disk(victim).mend();
    },
  },
  {
    what: "Its disk is unmounted under it",
    problem: "brick_down",
    strike: ({ machines, victim }) => run("umount", "--lazy", machines.cluster.brickFolder(victim)),
    async end({ machines, victim }) {
      const strays = readdirSync(machines.cluster.brickFolder(victim));
      assert.deepEqual(strays, [], "the brick has written into the bare mount point");
      await machines.disk(victim).mount();
    },
  },
  {
    what: "Other programs fill its file system",
    problem: "brick_full",
    strike: ({ machines, victim }) => machines.disk(victim).fill(),
    end: ({ machines, victim }) => machines.disk(victim).makeSpace(),
  },
  {
    what: "Files of its brick are deleted",
    problem: "chunks_damaged",
    losesData: true,
    strike(strike) {
      for (const path of slotFiles(strike).slice(0, 4)) rmSync(path);
    },
  },
  {
    what: "It is reverted to an older copy of its disk",
    problem: "older_copy",
    losesData: true,
    async strike({ machines, victim }) {
      const { cluster } = machines;
      const [image, older] = [machines.image(victim), join(cluster.folder, "older.img")];
      await machines.shutDown(victim);
      await machines.whileUnmounted(victim, "cp", "--sparse=always", image, older);
      cluster.restartBrick(victim);
      await cluster.waitHealthy(victim);
      await sleep(sightingMs);
      await machines.kill(victim);
      await machines.whileUnmounted(victim, "mv", older, image);
      cluster.restartBrick(victim);
    },
  },
  {
    what: "Its disk returns wrong bytes",
    problem: "damage_healed",
    losesData: true,
    isFinal: true,
    strike(strike) {
      for (const path of slotFiles(strike)) {
        const file = openSync(path, "r+");
        for (let at = 0; at < statSync(path).size; at += MiB / 4) writeSync(file, "rot", at + 100);
        closeSync(file);
      }
    },
  },
  {
    what: "It is lost for good",
    problem: "brick_removed",
    losesData: true,
    isFinal: true,
    async strike({ machines, victim }) {
      const { cluster } = machines;
      await machines.cutPower(victim);
      await cluster.waitFor("the removal", () =>
        succeeds(
          cluster.callApi("POST /v1/bricks/{number}/remove", { number: victim, lost: true }),
        ),
      );
    },
  },
];
