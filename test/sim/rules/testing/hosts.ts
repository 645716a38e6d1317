import assert from "node:assert/strict";
import { targetNameOf } from "../../../../brick/logical-unit/target-name.ts";
import { Prng } from "../../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../../brick/sizes.ts";
import type { InputOf } from "../../../../control/api/client/api-call.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { followAuthority } from "../../../../iscsi/follow-authority.ts";
import { chapResponse, decodeBinary, encodeBinary } from "../../../../iscsi/login/chap.ts";
import { makePortalGroup } from "../../../../iscsi/session/portal-group.ts";
import type { PortalGroup } from "../../../../iscsi/session/session-state.ts";
import {
  type Answer,
  senseText,
  TestInitiator,
  testUnitReady,
  textOf,
  write10,
} from "../../../../iscsi/testing/initiator.ts";
import {
  loginResponse,
  logoutRequest,
  nopIn,
  nopOut,
  noTag,
  taskManagementRequest,
} from "../../../../iscsi/wire/pdu.ts";
import type { TextPair } from "../../../../iscsi/wire/text-keys.ts";
import { ClusterAuthority } from "../../../../tools/endisk/server/authority.ts";
import { textBytes } from "../../engine/known-disk.ts";
import { type SimCluster, volumeName } from "../../sim-cluster.ts";

export const oldHost = "iqn.2026-11.endisk.host:old";
export const nextHost = "iqn.2026-11.endisk.host:next";

type Terms = Omit<InputOf<"POST /v1/volumes/{name}/allow">, "name" | "to"> & { name?: string };

// Hosts that log in to the product's iSCSI portals, and the operator who grants them access.

export function allow(cluster: SimCluster, to: string, terms: Terms, at = cluster.raftLeader) {
  return cluster.at(at).api("POST /v1/volumes/{name}/allow", { name: volumeName, to, ...terms });
}

/** Starts a deny. Its outcome becomes "ok" or the code of the refusal. */
export function askDeny(
  cluster: SimCluster,
  to: string,
  at = cluster.raftLeader,
  name = volumeName,
) {
  const asked: { outcome: string | null } = { outcome: null };
  cluster
    .at(at)
    .send("POST /v1/volumes/{name}/deny", { name, to, force: true })
    .then((reply) => {
      asked.outcome = reply.ok ? "ok" : reply.fault.code;
    });
  return asked;
}

export async function deny(cluster: SimCluster, to: string, at?: BrickNumber): Promise<void> {
  assert.equal(await cluster.answerTo(askDeny(cluster, to, at), 20_000), "ok");
}

export function connect(
  cluster: SimCluster,
  brick: BrickNumber,
  host: string,
  volume = volumeName,
): SimHost {
  const node = cluster.node(brick);
  const portal = portals.get(node) ?? { group: openPortal(cluster, node), sessionCount: 0 };
  portals.set(node, portal);
  return new SimHost(cluster, portal.group, { host, volume, isid: (portal.sessionCount += 1) });
}

/** Logs in, and clears the unit attention of a new session. */
export async function openSession(
  cluster: SimCluster,
  brick: BrickNumber,
  host: string,
  secret: string | null,
  volume = volumeName,
) {
  const session = connect(cluster, brick, host, volume);
  assert.equal(await session.logIn(secret), 0);
  assert.equal(await session.run(testUnitReady), "6/29/00");
  return session;
}

const portals = new WeakMap<BrickNode, { group: PortalGroup; sessionCount: number }>();

/** All portals count as loopback portals, where the rules are weakest. */
function openPortal(cluster: SimCluster, node: BrickNode): PortalGroup {
  const { control, secrets, number } = node;
  const authority = new ClusterAuthority({
    self: number,
    state: () => control.state(),
    isReady: () => control.isStateKnown(),
    refresh: (withinMs) => control.refresh(withinMs),
    secrets,
    loopback: true,
    log: () => {},
  });
  const prng = new Prng(number);
  const portal = makePortalGroup({
    directory: node.volumes,
    holds: node.holds,
    authority,
    tag: number,
    announce: "192.0.2.1:3260",
    clock: node.platform.clock,
    log: () => {},
    metrics: null,
    secretBytes: (lengthBytes) => prng.fill(Buffer.alloc(lengthBytes)),
  });
  followAuthority(portal);
  cluster.stateListeners.push((brick, state) => {
    if (cluster.nodes.get(brick) === node) authority.onState(state);
  });
  return portal;
}

/** One connection of a host. What it sends to a frozen brick waits there, as in a socket. */
class SimHost extends TestInitiator {
  readonly #cluster: SimCluster;
  readonly #who: { host: string; volume: string; isid: number };
  /** The answer to the last `run`. */
  answer: Answer | null = null;

  constructor(
    cluster: SimCluster,
    portal: PortalGroup,
    who: { host: string; volume: string; isid: number },
  ) {
    super(portal);
    this.#cluster = cluster;
    this.#who = who;
  }

  get isEnded(): boolean {
    return this.connection.phase === "ended";
  }

  /** Returns the status of the login. Without a secret, it offers no authentication. */
  async logIn(secret: string | null): Promise<number> {
    return (await this.prove(secret)) || this.enter();
  }

  async prove(secret: string | null): Promise<number> {
    const { host, volume } = this.#who;
    const first: TextPair[] = [
      ["InitiatorName", host],
      ["TargetName", targetNameOf(volume)],
      ["AuthMethod", secret === null ? "None" : "CHAP"],
    ];
    if (secret === null) return statusOf(await this.#loginStep(first, 0, 1));
    const challenged = await this.#loginStep([...first, ["CHAP_A", "7"]], 0, null);
    if (statusOf(challenged) !== 0) return statusOf(challenged);
    const text = textOf(challenged);
    const challenge = decodeBinary(text.get("CHAP_C")!)!;
    const response = chapResponse(7, Number(text.get("CHAP_I")), Buffer.from(secret), challenge);
    const proof: TextPair[] = [
      ["CHAP_N", host],
      ["CHAP_R", encodeBinary(response)],
    ];
    return statusOf(await this.#loginStep(proof, 0, 1));
  }

  async enter(): Promise<number> {
    return statusOf(await this.#loginStep([], 1, 3));
  }

  /** Sends a command now, and does not wait. Without `data`, it may return up to 512 bytes. */
  start(cdb: Buffer, data?: Buffer): void {
    const direction = data ? { write: true } : { read: true };
    this.command(cdb, { ...direction, expectedLength: data?.length ?? 512 }, data);
  }

  /** The same through the socket. */
  post(cdb: Buffer, data?: Buffer): void {
    this.connection.portalGroup.clock.after(0, () => this.start(cdb, data));
  }

  /** Returns "good", the sense as "key/asc/ascq", or another status. */
  async run(cdb: Buffer, data?: Buffer): Promise<string> {
    this.post(cdb, data);
    this.answer = await this.#nextAnswer();
    const { status } = this.answer.values;
    if (status === 2) return senseText(this.answer.data.subarray(2));
    return status === 0 ? "good" : `status ${status}`;
  }

  logOut(): void {
    this.send(logoutRequest, { immediate: true, cmdSn: this.cmdSn });
  }

  /** Returns the response to a task management function. */
  async manage(code: number): Promise<number> {
    const { cmdSn } = this;
    this.send(taskManagementRequest, { immediate: true, function: code, cmdSn });
    return (await this.#nextAnswer()).values.response;
  }

  async #loginStep(pairs: TextPair[], currentStage: number, next: number | null): Promise<Answer> {
    const isid = Buffer.from([0x80, 0, 0, 0, 0, this.#who.isid]);
    this.sendLogin(pairs, { isid, currentStage, transit: next !== null, nextStage: next ?? 0 });
    const answer = await this.#nextAnswer();
    assert.equal(answer.opcode, loginResponse.opcode);
    return answer;
  }

  async #nextAnswer(): Promise<Answer> {
    const answers: Answer[] = [];
    await this.#cluster.until(() => {
      for (const answer of this.takeAnswers()) {
        const { targetTransferTag } = answer.values;
        const reply = { immediate: true, initiatorTaskTag: noTag, cmdSn: this.cmdSn };
        if (answer.opcode === nopIn.opcode) this.send(nopOut, { ...reply, targetTransferTag });
        else answers.push(answer);
      }
      return answers.length > 0;
    });
    return answers[0]!;
  }
}

function statusOf({ values }: Answer): number {
  return (values.statusClass << 8) | values.statusDetail;
}

/** The CDB and data of a write that `KnownDisk.readText` returns as this text. */
export function textWrite(grain: number, text: string): [Buffer, Buffer] {
  return [write10(grain * 128, 1), textBytes(text, 512)];
}
