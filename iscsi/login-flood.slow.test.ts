import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBinary } from "./login/chap.ts";
import { LoginLog } from "./session/login-log.ts";
import {
  account,
  ChapInitiator,
  guardedPortalGroup,
  initiatorName,
  secret,
  target,
  targetSecret,
} from "./testing/chap-initiator.ts";
import { loginWaitMsMax } from "./wire/limits.ts";
import type { TextPair } from "./wire/text-keys.ts";

test("valid logins are not delayed by a flood of 10,000 logins with wrong secrets", async () => {
  const mutual = { user: "the-target", secret: targetSecret };
  const portalGroup = guardedPortalGroup(account({ mutual }));
  const lines: string[] = [];
  Object.assign(portalGroup, { loginLog: new LoginLog((line) => lines.push(line)) });
  const others = "iqn.2026-11.test:other";
  portalGroup.authority.proofs.set(others, { method: "chap", account: account() });
  const waits: number[] = [];
  /** Sends a CHAP response. For a valid one, records how long the answer takes. */
  const start = (name: string, address: string, given: Buffer, isRight: boolean) => {
    const initiator = new ChapInitiator(portalGroup, name, target, address);
    const response = encodeBinary(initiator.response(given));
    const isid = Buffer.from("800000000001", "hex");
    const sentMs = portalGroup.clock.ms;
    const proof: TextPair[] = [
      ["CHAP_N", "alice"],
      ["CHAP_R", response],
    ];
    initiator.sendLogin(proof, { currentStage: 0, isid, transit: true, nextStage: 1 });
    return () => {
      if (initiator.connection.outbox.queuedBytes === 0) return false;
      const { status } = initiator.answered();
      if (isRight && status === 0) waits.push(portalGroup.clock.ms - sentMs);
      else assert([0x0201, 0x0301].includes(status), `status ${status}`);
      assert(!isRight || status !== 0x0201);
      initiator.lose();
      return true;
    };
  };
  let open: (() => boolean)[] = [];
  let rights = 0;
  for (let at = 0; at < 10_000; at += 1) {
    const address = `127.0.0.${1 + (at % 60)}`;
    // Half of the attempts use a known initiator name, half use unknown names.
    const name = at % 2 === 0 ? initiatorName : `iqn.2026-11.test:n${at % 500}`;
    open.push(start(name, address, targetSecret, false));
    if (at % 100 === 99) {
      open.push(start(initiatorName, "127.0.0.200", secret, true));
      open.push(start(others, address, secret, true));
      rights += 2;
    }
    open = open.filter((isAnswered) => !isAnswered());
    portalGroup.clock.advance(1);
  }
  assert.equal(waits.length, rights);
  assert.equal(Math.max(...waits), 0);
  portalGroup.clock.advance(loginWaitMsMax);
  assert(open.every((isAnswered) => isAnswered()));
  assert(lines.length < 32 + 12 * 4, `${lines.length} lines`);
  assert(portalGroup.throttle.size < 1000);
});
