import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type Portal, startPortal } from "../../iscsi/portal.ts";
import { connectionLimitsDefault } from "../../iscsi/session/connection-limits.ts";
import { TestAuthority } from "../../iscsi/testing/authority.ts";
import { MemoryVolume, memoryDirectory } from "../../iscsi/testing/memory-volume.ts";
import { Initiator } from "../harness/load/initiator-io.ts";
import { hangMsMax } from "../harness/wait-io.ts";

/** Opens a portal with many volumes. A hypervisor logs in to hundreds of them at once. */

async function open(context: TestContext, options: { count: number; sessions?: number }) {
  const volumes = Array.from({ length: options.count }, (_, at) => {
    return new MemoryVolume(`disk${at}`, 1 << 20, at.toString(16).padStart(32, "0"));
  });
  const directory = memoryDirectory(volumes);
  const lines: string[] = [];
  const sessions = options.sessions ?? connectionLimitsDefault.sessionsMax;
  const authority = new TestAuthority(directory);
  const portal = await startPortal({
    listen: "127.0.0.1:0",
    announce: "127.0.0.1:3260",
    tag: 1,
    directory,
    authority,
    connectionLimits: {
      ...connectionLimitsDefault,
      sessionsMax: sessions,
      sessionsPerHostMax: Math.min(sessions, 1000),
    },
    log: (line) => lines.push(line),
  });
  context.after(() => portal.close());
  return {
    portal,
    authority,
    lines,
    targets: volumes.map(({ info }) => `iqn.2026-11.endisk:${info.name}`),
  };
}

function connect(portal: Portal, target: string | null, isid = 1): Promise<Initiator> {
  const colon = portal.address.lastIndexOf(":");
  const host = portal.address.slice(0, colon);
  return Initiator.connect({
    host,
    port: Number(portal.address.slice(colon + 1)),
    target,
    isid,
    loginMsMax: hangMsMax,
  });
}

async function discover(portal: Portal): Promise<string[]> {
  const session = await connect(portal, null);
  const found = await session.sendTargets();
  await session.logout();
  return found.map(({ target }) => target);
}

test("a host uses 600 volumes at one portal, and discovers them all", async (context) => {
  const { portal, authority, targets } = await open(context, { count: 600 });
  // The worst case: no login ends before the last one has begun.
  const waiting: ((isCurrent: boolean) => void)[] = [];
  const held = context.mock.method(authority, "catchUp", (done: (typeof waiting)[number]) => {
    if (waiting.push(done) < targets.length) return;
    held.mock.restore();
    for (const resume of waiting) resume(true);
  });
  const sessions = await Promise.all(targets.map((target) => connect(portal, target)));
  assert.equal(portal.sessions().length, targets.length);
  assert.deepEqual(await discover(portal), targets);
  // Every session works. The first command of a new session gets a unit attention.
  const ready = () => Promise.all(sessions.map((session) => session.command(Buffer.alloc(16), {})));
  await ready();
  assert.ok((await ready()).every(({ status }) => status === 0));
  for (const session of sessions) session.destroy();
});

test("a host with too many sessions is refused another, but can still discover targets", async (context) => {
  const { portal, lines, targets } = await open(context, { count: 1, sessions: 50 });
  const attempts = Array.from({ length: 200 }, (_, at) => connect(portal, targets[0]!, at + 1));
  const outcomes = await Promise.allSettled(attempts);
  const entered = outcomes
    .filter((outcome) => outcome.status === "fulfilled")
    .map(({ value }) => value);
  assert.equal(entered.length, 50);
  const named = lines.filter((line) => line.includes("the portal has 50 sessions, as many as"));
  assert.ok(named.length > 0 && named.length < 100, `${named.length} lines for 150 refusals`);
  assert.deepEqual(await discover(portal), targets);
  for (const session of entered) session.destroy();
});
