import assert from "node:assert/strict";
import { test } from "node:test";
import { LoginLog } from "../session/login-log.ts";
import {
  loginLogBurst,
  loginLogLinesPerSecond,
  loginPenaltiesMax,
  loginPenaltyForgottenMs,
  loginPenaltyFreeFailures,
  loginPenaltyMs,
  loginPenaltyMsMax,
  loginWaitMsMax,
} from "../wire/limits.ts";
import { LoginThrottle } from "./login-throttle.ts";

const address = "192.0.2.1";
const name = "iqn.2026-11.test:guesser";

function failing(times: number): LoginThrottle {
  const throttle = new LoginThrottle();
  for (let at = 0; at < times; at += 1) throttle.recordFailure(address, name, 0);
  return throttle;
}

test("the first failed logins cause no delay, further ones double it up to the maximum", () => {
  assert.equal(failing(loginPenaltyFreeFailures).delayMs(address, name, 0), 0);
  assert.equal(failing(loginPenaltyFreeFailures + 1).delayMs(address, name, 0), loginPenaltyMs);
  assert.equal(failing(loginPenaltyFreeFailures + 2).delayMs(address, name, 0), loginPenaltyMs * 2);
  assert.equal(failing(100).delayMs(address, name, 0), loginPenaltyMsMax);
});

test("logins from one name and address queue up, and are refused if the wait is too long", () => {
  const throttle = failing(100);
  const delays: (number | null)[] = [];
  for (let at = 0; at < 4; at += 1) delays.push(throttle.delayMs(address, name, 0));
  assert.deepEqual(delays.slice(0, 2), [loginPenaltyMsMax, 2 * loginPenaltyMsMax]);
  assert.equal(delays[3], null);
  assert(delays.every((delay) => delay === null || delay <= loginWaitMsMax));
});

test("failed logins do not delay other initiator names or other addresses", () => {
  const throttle = failing(100);
  assert.equal(throttle.delayMs(address, `${name}2`, 0), 0);
  assert.equal(throttle.delayMs("192.0.2.2", name, 0), 0);
});

test("recorded failures are cleared by a success and expire after a timeout", () => {
  const throttle = failing(100);
  assert.equal(throttle.delayMs(address, name, loginPenaltyForgottenMs + 1), 0);
  const other = failing(100);
  other.recordSuccess(address, name);
  assert.equal(other.delayMs(address, name, 0), 0);
});

test("the number of remembered failures is limited", () => {
  const throttle = new LoginThrottle();
  for (let at = 0; at < loginPenaltiesMax + 100; at += 1) {
    throttle.recordFailure(`198.51.100.${at}`, name, 0);
  }
  assert.equal(throttle.size, loginPenaltiesMax);
});

test("the login log is rate-limited and counts the lines that it dropped", () => {
  const lines: string[] = [];
  const loginLog = new LoginLog((line) => lines.push(line));
  for (let at = 0; at < loginLogBurst + 10; at += 1) loginLog.write(`line ${at}`, 0);
  assert.equal(lines.length, loginLogBurst);
  loginLog.write("later", 1000 / loginLogLinesPerSecond);
  assert.equal(lines.at(-1), "later (10 more lines were left out)");
  loginLog.write("at once", 1000 / loginLogLinesPerSecond);
  assert.equal(lines.length, loginLogBurst + 1);
});
