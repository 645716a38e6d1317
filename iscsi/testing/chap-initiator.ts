import assert from "node:assert/strict";
import type { ChapAccount } from "../login/authority.ts";
import { chapResponse, decodeBinary, encodeBinary } from "../login/chap.ts";
import { loginResponse } from "../wire/pdu.ts";
import type { TextPair } from "../wire/text-keys.ts";
import { TestInitiator, type TestPortalGroup, testPortalGroup, textOf } from "./initiator.ts";
import { MemoryVolume, memoryDirectory } from "./memory-volume.ts";

export const target = "iqn.2026-11.endisk:disk";
export const initiatorName = "iqn.2026-11.test:initiator";
export const secret = Buffer.from("sixteen-bytes-ok");
export const targetSecret = Buffer.from("another-sixteen!");

export function account(changes: Partial<ChapAccount> = {}): ChapAccount {
  return { user: "alice", secret, algorithms: [8, 7], mutual: null, ...changes };
}

export function guardedPortalGroup(chap: ChapAccount | null): TestPortalGroup {
  const portalGroup = testPortalGroup(memoryDirectory([new MemoryVolume("disk", 1 << 20)]));
  portalGroup.authority.proofs.set(initiatorName, { method: "chap", account: chap });
  portalGroup.authority.proofOfOthers = { method: "chap", account: null };
  return portalGroup;
}

/** An initiator that goes through the security stage step by step. */
export class ChapInitiator extends TestInitiator {
  readonly who: TextPair[];

  constructor(
    portalGroup: TestPortalGroup,
    name = initiatorName,
    wanted = target,
    address?: string,
  ) {
    super(portalGroup, address);
    this.who = [
      ["InitiatorName", name],
      wanted === "" ? ["SessionType", "Discovery"] : ["TargetName", wanted],
    ];
  }

  ask(pairs: readonly TextPair[], transit = false) {
    const isid = Buffer.from("800000000001", "hex");
    this.sendLogin(pairs, { currentStage: 0, isid, transit, nextStage: transit ? 1 : 0 });
    return this.answered();
  }

  answered() {
    const { values, data } = this.takeAnswer(loginResponse);
    const text = textOf({ opcode: 0, values, data });
    return { status: (values.statusClass << 8) | values.statusDetail, values, text };
  }

  /** Runs the login up to the target's challenge. */
  challenged(algorithms = "8,7,6,5") {
    const first = this.ask([...this.who, ["AuthMethod", "CHAP,None"]]);
    assert.equal(first.text.get("AuthMethod"), "CHAP");
    const { text } = this.ask([["CHAP_A", algorithms]]);
    const challenge = decodeBinary(text.get("CHAP_C")!)!;
    return { algorithm: Number(text.get("CHAP_A")), id: Number(text.get("CHAP_I")), challenge };
  }

  response(wanted: Buffer = secret, algorithms?: string): Buffer {
    const { algorithm, id, challenge } = this.challenged(algorithms);
    return chapResponse(algorithm, id, wanted, challenge);
  }

  /** Runs the whole exchange and returns its last answer. */
  prove(options: { user?: string; secret?: Buffer; algorithms?: string; extra?: TextPair[] } = {}) {
    const response = this.response(options.secret, options.algorithms);
    const proof: TextPair[] = [
      ["CHAP_N", options.user ?? "alice"],
      ["CHAP_R", encodeBinary(response)],
    ];
    return this.ask([...proof, ...(options.extra ?? [])], true);
  }

  enter() {
    const isid = Buffer.from("800000000001", "hex");
    this.sendLogin([], { currentStage: 1, isid, transit: true, nextStage: 3 });
    return this.answered();
  }
}
