import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { TestInitiator, testPortalGroup } from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import { connectionToEvict, isSmallLogin, sessionRefusal } from "./admission.ts";
import { type ConnectionLimits, connectionLimitsFor } from "./connection-limits.ts";
import type { Connection, Session } from "./session-state.ts";

const limits: ConnectionLimits = {
  sessionsMax: 20,
  sessionsPerHostMax: 15,
  transientMax: 9,
  boundBy: "memory",
};

/** A stub connection with only the fields that admission reads. */
function connection(
  address: string,
  kind: "login" | "discovery" | "session",
  receivedBytes = 8192,
): Connection {
  const initiatorName = `iqn.2026-11.test:${address}`;
  const identity = { initiatorName, discovery: kind === "discovery" };
  const made = {
    address,
    groups: [address],
    closing: null,
    login: kind === "login" ? { receivedBytes, negotiation: { seen: new Map() } } : null,
    session: null,
  } as unknown as Connection;
  if (kind !== "login") made.session = { identity, connection: made } as unknown as Session;
  return made;
}

function many<T>(count: number, make: (at: number) => T): Set<T> {
  return new Set(Array.from({ length: count }, (_, at) => make(at)));
}

test("connection limits follow from memory and open files", () => {
  const usual = connectionLimitsFor({ memoryBytes: 88 * MiB, openFilesMax: 20_000 });
  assert.ok(usual.sessionsPerHostMax > 1500 && usual.transientMax > 500, JSON.stringify(usual));
  assert.match(usual.boundBy, /--memory/);
  const few = connectionLimitsFor({ memoryBytes: 88 * MiB, openFilesMax: 1024 });
  assert.equal(
    few.sessionsMax + few.transientMax,
    512,
    "half the descriptors are for the brick itself",
  );
  assert.match(few.boundBy, /ulimit -n/);
  const vast = connectionLimitsFor({ memoryBytes: 2 ** 40, openFilesMax: Number.MAX_SAFE_INTEGER });
  assert.equal(vast.sessionsMax + vast.transientMax, 0xffff);
});

test("established sessions do not count against the limit on logins in progress", () => {
  const open = many(1000, (at) => connection(`192.0.2.${at % 200}`, "session"));
  for (let at = 1; at < limits.transientMax; at += 1)
    open.add(connection("192.0.2.1", "discovery"));
  assert.equal(connectionToEvict(open, limits), undefined);
});

test("above the limit, the oldest login of the address with the most logins is evicted", () => {
  const open = many(limits.transientMax, (at) => {
    return connection(at % 3 === 0 ? "192.0.2.1" : "192.0.2.2", at % 2 ? "login" : "discovery");
  });
  const first = [...open].find(({ address }) => address === "192.0.2.2")!;
  assert.equal(connectionToEvict(open, limits), first);
  first.closing = "now";
  open.add(connection("192.0.2.2", "login"));
  const next = [...open].find(
    (candidate) => candidate.address === "192.0.2.2" && candidate !== first,
  );
  assert.equal(
    connectionToEvict(open, limits),
    next,
    "a connection that is closing cannot be evicted again",
  );
});

test("small logins use the free places of sessions, until they grow", () => {
  const open = many(5, () => connection("192.0.2.1", "session"));
  while (connectionToEvict(open, limits) === undefined)
    open.add(connection("192.0.2.1", "login", 500));
  assert.equal(open.size, limits.sessionsMax + limits.transientMax);
  const growing = [...open].slice(-limits.transientMax - 1);
  for (const { login } of growing) {
    assert.equal(connectionToEvict(open, limits, 0), undefined);
    login!.receivedBytes = 5000;
  }
  assert.equal(connectionToEvict(open, limits, 0), growing[0]);
});

test("the text of all requests of a login counts together, as the portal remembers it", () => {
  const initiator = new TestInitiator(
    testPortalGroup(memoryDirectory([new MemoryVolume("disk", MiB)])),
  );
  const stage = { currentStage: 1, isid: Buffer.from("800000000001", "hex") };
  initiator.sendLogin(
    [
      ["InitiatorName", "iqn.2026-11.test:a"],
      ["TargetName", "iqn.2026-11.endisk:disk"],
    ],
    stage,
  );
  assert.ok(isSmallLogin(initiator.connection));
  for (let at = 0; at < 20; at += 1) initiator.sendLogin([[`X-${at}`, "y".repeat(250)]], stage);
  assert.equal(initiator.connection.closing, null);
  assert.ok(!isSmallLogin(initiator.connection));
});

test("connections that linger after a refusal are evicted before another address's login", () => {
  const open = many(limits.transientMax, (at) => connection(`192.0.2.${at && 2}`, "login"));
  const [, ...lingering] = open;
  for (const refused of lingering) refused.closing = "afterFlush";
  assert.equal(connectionToEvict(open, limits), lingering[0]);
});

test("sessions per host are limited, both by IP address and by initiator name", () => {
  const host = { initiatorName: "iqn.2026-11.test:192.0.2.1", address: "192.0.2.1" };
  const other = { initiatorName: "iqn.2026-11.test:192.0.2.2", address: "192.0.2.2" };
  const sessions = many(
    limits.sessionsPerHostMax - 1,
    () => connection(host.address, "session").session!,
  );
  sessions.add(connection(host.address, "discovery").session!);
  assert.equal(sessionRefusal(sessions, limits, host), null, "discovery does not count");
  sessions.add(connection(host.address, "session").session!);
  const why = "its host has 15 of the 20 sessions that the portal takes, as many as the brick's";
  assert.equal(sessionRefusal(sessions, limits, host), `${why} memory allow`);
  assert.notEqual(sessionRefusal(sessions, limits, { ...host, address: other.address }), null);
  const renamed = { ...host, initiatorName: other.initiatorName };
  assert.notEqual(sessionRefusal(sessions, limits, renamed), null);
  assert.equal(sessionRefusal(sessions, limits, other), null);
  for (let at = 15; at < limits.sessionsMax; at += 1)
    sessions.add(connection("b", "session").session!);
  assert.match(sessionRefusal(sessions, limits, other)!, /^the portal has 20 sessions, as many as/);
});

test("sessions of a grant with its own secret do not count against another host of that name", () => {
  const host = { initiatorName: "iqn.2026-11.test:192.0.2.1", address: "192.0.2.2" };
  const named = [
    ...many(limits.sessionsPerHostMax, () => connection("192.0.2.1", "session").session!),
  ];
  assert.equal(sessionRefusal(named, limits, { ...host, provenGrantId: 7 }), null);
  const granted = named.map((session) => ({ ...session, provenGrantId: 7 }));
  assert.equal(sessionRefusal(granted, limits, host), null);
});

test("all hosts of a project together get as many sessions as one host", () => {
  const attachedUnits = [{ unit: { volume: { info: { project: "lab" } } } }];
  const sessions = many(limits.sessionsPerHostMax, (at) => {
    return {
      ...connection(`192.0.2.${at}`, "session").session,
      attachedUnits,
    } as unknown as Session;
  });
  const host = { initiatorName: "iqn.2026-11.test:new", address: "192.0.2.99" };
  assert.match(sessionRefusal(sessions, limits, host, "lab") ?? "", /^its project has 15 of/);
  assert.equal(sessionRefusal(sessions, limits, host, "shop"), null);
});
