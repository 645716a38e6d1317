import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { targetNameOf } from "../../../brick/logical-unit/target-name.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { anyCommand, exampleVolume } from "../../../control/state/testing/any-command.ts";
import { findCommand } from "../../../iscsi/scsi/command-table.ts";
import { runCommand } from "../../../iscsi/scsi/device-server.ts";
import { addNexus, type LogicalUnit, makeLogicalUnit } from "../../../iscsi/scsi/logical-unit.ts";
import { scsiStatus } from "../../../iscsi/scsi/sense.ts";
import { someCommand } from "../../fuzz/cdb-source.ts";
import { askedCount } from "../../tiers/run-size.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { withAnyValues } from "../testing/any-request.ts";
import {
  type Example,
  exampleSites,
  examplesOf,
  routeNames,
  signInRoutes,
} from "../verbs/every-verb.ts";
import { beginOperating, type Operator } from "../verbs/operator.ts";

/** Regression seeds. ENDISK_TEST_SIZE=1000 adds 1000 more seeds, and SEED=N runs only seed N. */
const seeds = process.env.SEED ? [Number(process.env.SEED)] : [1, 2, 1_882_098_932, 686_374_247];
const more = askedCount ?? 0;
const requests = 150;
const answerMsMax = 60_000;

/** Sends random Raft commands, API requests and SCSI commands to random bricks of a cluster. */
class Fuzzer {
  readonly cluster: SimCluster;
  readonly #operator: Operator;
  readonly #prng: Prng;
  #examples: Example[] = [];
  killCount = 0;

  constructor(seed: number, { cluster, operator }: { cluster: SimCluster; operator: Operator }) {
    this.#prng = new Prng(seed);
    this.cluster = cluster;
    this.#operator = operator;
  }

  #anyNode(): BrickNode {
    return this.#prng.pick([...this.cluster.nodes.values()]);
  }

  async create(): Promise<void> {
    const routes = routeNames.filter((route) => !signInRoutes.includes(route));
    this.#examples = await this.#answer(examplesOf(this.#operator, routes));
    await this.cluster.addVolume(exampleVolume.name, exampleVolume.uuid);
  }

  async command(seed: number): Promise<void> {
    const [command] = await fc.sample(anyCommand, { seed, numRuns: 1 });
    const result = await this.#answer(this.#anyNode().control.submit(command!));
    if (!result.ok) this.#mustExplain(JSON.stringify(command), result.fault);
    else if (command!.type === "endStop") {
      // A brick sends this as its last command, and that boot never gets a lease again.
      this.cluster.kill(command!.number);
      this.killCount += 1;
      await this.cluster.boot(command!.number);
    }
  }

  async call(): Promise<void> {
    const { route, fields: usual } = this.#prng.pick(this.#examples);
    const fields = withAnyValues(this.#prng, usual);
    const reply = await this.#answer(this.#operator.ask(route, fields, this.#anyNode()));
    if (!reply.ok) this.#mustExplain(`${route} ${JSON.stringify(fields)}`, reply.fault);
  }

  async scsi(): Promise<void> {
    const node = this.#anyNode();
    const volumeAsked = this.#prng.pick([volumeName, exampleVolume.name]);
    const volume = node.volumes.open(volumeAsked);
    if (volume === undefined) return;
    const targetName = targetNameOf(volumeAsked);
    const unit = makeLogicalUnit({ volume, targetName, portalGroupTag: node.number });
    const { status, name } = await this.#answer(this.#runAnyCommand(unit, node.platform.clock));
    assert.ok(
      Object.values(scsiStatus).some((known) => known === status),
      `${name}: ${status}`,
    );
  }

  async #runAnyCommand(unit: LogicalUnit, clock: Clock): Promise<{ status: number; name: string }> {
    const nexus = addNexus(
      unit,
      `iqn.2026-11.test:host,i,0x80000000000${this.#prng.between(1, 3)}`,
    );
    nexus.attentions.pop();
    const { name, cdb, dataOut, expectedBytes } = someCommand(this.#prng, unit, 64, false);
    const row = findCommand(cdb);
    const dataOutBytes = dataOut?.length ?? 0;
    const task = new VolumeTask(nexus.id, unit.noticeNext);
    const result = await runCommand(
      {
        ...{
          unit,
          nexus,
          luns: [0],
          attachedUnits: [{ unit, nexus }],
          queriesTasks: true,
          clock,
          cdb,
          volumeTask: task,
        },
        ...{
          dataOut: dataOut === null ? [] : [dataOut],
          dataOutBytes,
          expectedBytes,
          dataOutMemory: null,
        },
      },
      row,
      row?.dataOutBytes?.(unit, cdb) ?? 0,
    );
    return { status: result.status, name };
  }

  #answer<T>(promise: Promise<T>): Promise<T> {
    return this.cluster.world.complete(promise, answerMsMax);
  }

  /** Checks that a refusal has a specific reason, not "unavailable" or an internal error. */
  #mustExplain(request: string, { code, message }: { code: string; message: string }): void {
    assert.ok(
      message.length > 0 && !["unavailable", "failed"].includes(code),
      `${request}: ${code}, ${message}`,
    );
  }
}

for (const seed of [...seeds, ...Array.from({ length: more }, (_, at) => 1000 + at)]) {
  test(`any request is carried out or refused, and no brick crashes: seed ${seed}`, async () => {
    const fuzzer = new Fuzzer(seed, await beginOperating(seed, "another brick", exampleSites));
    const { cluster } = fuzzer;
    await fuzzer.create();
    for (let at = 0; at < requests; at += 1) {
      await fuzzer.command(seed + at);
      await fuzzer.call();
      await fuzzer.scsi();
    }
    const { crashes } = cluster.world;
    assert.equal(crashes.length, fuzzer.killCount, JSON.stringify(crashes));
    assert.deepEqual([...cluster.nodes.keys()].sort(), [1, 2, 3]);
    for (const node of cluster.nodes.values()) {
      assert.ok(await cluster.world.complete(node.control.refresh()), `brick ${node.number}`);
      assert.ok(!node.control.events().records.some(({ kind }) => kind === "command_skipped"));
    }
  });
}
