import assert from "node:assert/strict";
import { targetNameOf } from "../../../../brick/logical-unit/target-name.ts";
import { Prng } from "../../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../../brick/sizes.ts";
import type { AdminReply } from "../../../../control/api/api.ts";
import type { Api, InputOf } from "../../../../control/api/client/api-call.ts";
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
import { loginResponse, taskManagementRequest } from "../../../../iscsi/wire/pdu.ts";
import type { TextPair } from "../../../../iscsi/wire/text-keys.ts";
import { ClusterAuthority } from "../../../../tools/endisk/server/authority.ts";
import { type SimClusterOptions, volumeName } from "../../sim-cluster.ts";
import { apiAt } from "../../testing/sim-api.ts";
import { ClusterScene } from "./cluster-scene.ts";

export const oldHost = "iqn.2026-11.endisk.host:old";
export const nextHost = "iqn.2026-11.endisk.host:next";

type Terms = Omit<InputOf<"POST /v1/volumes/{name}/allow">, "name" | "to"> & { name?: string };

/** A simulated cluster whose bricks have the product's iSCSI portals and access control. */
export class GrantScene {
  scene!: ClusterScene;
  /** Called as soon as a brick has a new state, before its portal has looked at its sessions. */
  onState: (brick: BrickNumber) => void = () => {};
  readonly #portals = new WeakMap<BrickNode, PortalGroup & { authority: ClusterAuthority }>();
  #sessionCount = 0;

  static async begin(options: Partial<SimClusterOptions> = {}): Promise<GrantScene> {
    const grants = new GrantScene();
    grants.scene = await ClusterScene.begin({
      ...options,
      onState: (brick, state) => {
        const node = grants.scene?.cluster.nodes.get(brick);
        if (node !== undefined) grants.#portals.get(node)?.authority.onState(state);
        grants.onState(brick);
      },
    });
    return grants;
  }

  api(at: BrickNumber): Api {
    return apiAt(this.scene.node(at));
  }

  async order<Value>(call: (api: Api) => Promise<AdminReply<Value>>, at = this.scene.raftLeader) {
    const reply = await this.scene.cluster.world.complete(call(this.api(at)));
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  }

  allow(to: string, terms: Terms, at?: BrickNumber) {
    const fields = { name: volumeName, to, ...terms };
    return this.order((api) => api("POST /v1/volumes/{name}/allow", fields), at);
  }

  /** Starts a deny. Its outcome becomes "ok" or the code of the refusal. */
  askDeny(to: string, at = this.scene.raftLeader, name = volumeName) {
    const asked: { outcome: string | null } = { outcome: null };
    this.api(at)("POST /v1/volumes/{name}/deny", { name, to }).then((reply) => {
      asked.outcome = reply.ok ? "ok" : reply.fault.code;
    });
    return asked;
  }

  async deny(to: string, at?: BrickNumber): Promise<void> {
    assert.equal(await this.scene.answerTo(this.askDeny(to, at), 20_000), "ok");
  }

  connect(brick: BrickNumber, host: string, volume = volumeName): SimHost {
    this.#sessionCount += 1;
    const portal = this.#portalOf(this.scene.node(brick));
    return new SimHost(this.scene, portal, { host, volume, isid: this.#sessionCount });
  }

  /** Logs in, and clears the unit attention of a new session. */
  async session(brick: BrickNumber, host: string, secret: string | null, volume = volumeName) {
    const session = this.connect(brick, host, volume);
    assert.equal(await session.logIn(secret), 0);
    assert.equal(await session.run(testUnitReady), "6/29/00");
    return session;
  }

  /** All portals count as loopback portals, where the rules are weakest. */
  #portalOf(node: BrickNode): PortalGroup {
    const known = this.#portals.get(node);
    if (known !== undefined) return known;
    const { control, secrets, number } = node;
    const authority = new ClusterAuthority({
      self: number,
      state: () => control.state(),
      isStateKnown: () => control.isStateKnown(),
      refresh: (withinMs) => control.refresh(withinMs),
      secrets,
      loopback: true,
      log: () => {},
    });
    const prng = new Prng(number);
    const portal = makePortalGroup({
      directory: node.volumes,
      authority,
      tag: number,
      announce: "192.0.2.1:3260",
      clock: node.platform.clock,
      log: () => {},
      metrics: null,
      secretBytes: (lengthBytes) => prng.fill(Buffer.alloc(lengthBytes)),
    });
    followAuthority(portal);
    this.#portals.set(node, Object.assign(portal, { authority }));
    return portal;
  }
}

/** One connection of a host. What it sends to a frozen brick waits there, as in a socket. */
export class SimHost extends TestInitiator {
  readonly #scene: ClusterScene;
  readonly #who: { host: string; volume: string; isid: number };
  /** The answer to the last `run`. */
  answer: Answer | null = null;

  constructor(
    scene: ClusterScene,
    portal: PortalGroup,
    who: { host: string; volume: string; isid: number },
  ) {
    super(portal);
    this.#scene = scene;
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
    await this.#scene.until(() => answers.push(...this.takeAnswers()) > 0);
    return answers[0]!;
  }
}

function statusOf({ values }: Answer): number {
  return (values.statusClass << 8) | values.statusDetail;
}

/** The CDB and data of a write that `ClusterScene.read` returns as this text. */
export function textWrite(grain: number, text: string): [Buffer, Buffer] {
  const data = Buffer.alloc(512);
  data.writeUInt8(data.write(text, 1));
  return [write10(grain * 128, 1), data];
}
