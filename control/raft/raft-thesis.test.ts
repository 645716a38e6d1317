import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultRaftTiming as timing } from "./raft-limits.ts";
import { append, command, Server, terms, vote } from "./testing/server.ts";

// Tests the rules from Ongaro's Raft thesis, and recovery of entries lost to disk damage.

test("Pre-vote: a server that cannot win does not raise its term", () => {
  const server = new Server({});
  for (let at = 0; at < 10; at += 1) server.wait(timing.electionTimeoutMsMax + 1);
  assert.equal(server.raft.term, 1);
});

test("Pre-vote: a server with a live leader refuses it, and keeps its term and vote", () => {
  const server = new Server({});
  server.receive(2, { type: "heartbeat", term: 1, round: 1, commitIndex: 0 });
  server.take();
  const preVote = { type: "preVote", term: 5, lastIndex: 9, lastTerm: 4 } as const;
  server.receive(3, preVote);
  assert.deepEqual(server.replies(), [{ type: "preVoteReply", term: 1, granted: false }]);
  server.nowMs += timing.electionTimeoutMsMin;
  server.receive(3, preVote);
  assert.deepEqual(server.replies(), [{ type: "preVoteReply", term: 5, granted: true }]);
  assert.equal(server.raft.term, 1);
  assert.equal(server.raft.votedFor, 0);
});

test("Votes: requests are ignored while a leader is alive, except in a leadership transfer", () => {
  const server = new Server({});
  server.receive(2, { type: "heartbeat", term: 1, round: 1, commitIndex: 0 });
  server.take();
  server.receive(3, vote(7, [1, 1]));
  server.flush();
  assert.deepEqual(server.take(), []);
  assert.equal(server.raft.term, 1);
  server.receive(3, vote(7, [1, 1], true));
  server.flush();
  assert.deepEqual(server.replies(), [{ type: "voteReply", term: 7, granted: true }]);
});

test("Check-quorum: a leader steps down when no majority replies", () => {
  const server = new Server({});
  server.lead();
  for (let at = 0; at < 20; at += 1) {
    server.wait(timing.heartbeatMs);
    if (server.raft.role.name !== "leader") break;
    const reply = { round: 1, lastIndex: 1, agreedIndex: 1, healing: false };
    if (at < 8) server.receive(3, { type: "heartbeatReply", term: server.raft.term, ...reply });
    else assert(at < 8 + 10, "it leads on without a majority");
  }
  assert.equal(server.raft.role.name, "follower");
});

test("Reads: a read waits for a later heartbeat round and for a commit in this term", () => {
  const server = new Server({});
  server.lead();
  const { term } = server.raft;
  const answer = (round: number) =>
    server.receive(2, {
      type: "heartbeatReply",
      term,
      round,
      lastIndex: 2,
      agreedIndex: 2,
      healing: false,
    });
  const confirmed = () => server.effects.filter((effect) => effect.type === "readConfirmed").length;
  server.give({ type: "read", id: 1 });
  // Round 1 began with the term, before the read was requested.
  answer(1);
  assert.equal(confirmed(), 0);
  answer(2);
  assert.equal(confirmed(), 0, "nothing of this term is committed");
  server.flush();
  server.acknowledge(2, 2);
  assert.equal(confirmed(), 1);
  server.give({ type: "read", id: 2 });
  answer(2);
  assert.equal(confirmed(), 1, "that round is from before the second read");
  answer(3);
  assert.equal(confirmed(), 2);
});

test("Reads: all reads that arrive during a heartbeat round share the next round", () => {
  const server = new Server({});
  server.lead();
  server.flush();
  server.acknowledge(2, 2);
  server.take();
  const { term } = server.raft;
  const reply = { lastIndex: 2, agreedIndex: 2, healing: false };
  server.receive(2, { type: "heartbeatReply", term, round: 1, ...reply });
  for (let id = 1; id <= 100; id += 1) server.give({ type: "read", id });
  server.receive(2, { type: "heartbeatReply", term, round: 2, ...reply });
  server.receive(2, { type: "heartbeatReply", term, round: 3, ...reply });
  const beats = server.take().filter(({ to, message }) => to === 2 && message.type === "heartbeat");
  assert.equal(beats.length, 2);
  assert.equal(server.effects.filter((effect) => effect.type === "readConfirmed").length, 100);
});

test("Reads: heartbeat rounds go to voters only, and learners still get periodic heartbeats", () => {
  const server = new Server({ voters: [1, 2], learners: [3, 4] });
  server.lead();
  server.flush();
  server.acknowledge(2, 2);
  const { term } = server.raft;
  const heartbeats = new Map<number, number>();
  const reply = {
    type: "heartbeatReply",
    term,
    lastIndex: 2,
    agreedIndex: 2,
    healing: false,
  } as const;
  server.receive(2, { ...reply, round: 1 });
  for (let id = 1; id <= 30; id += 1) {
    server.give({ type: "read", id });
    server.wait(timing.heartbeatMs / 10);
    for (const { to, message } of server.take()) {
      if (message.type !== "heartbeat") continue;
      heartbeats.set(to, (heartbeats.get(to) ?? 0) + 1);
      server.receive(to, { ...reply, round: message.round });
    }
  }
  assert.deepEqual(Object.fromEntries(heartbeats), { 2: 30, 3: 3, 4: 3 });
});

test("Reads: a deposed leader rejects its pending reads", () => {
  const server = new Server({});
  server.lead();
  server.give({ type: "read", id: 5 });
  const effects = server.receive(3, append(9, [1, 1], []));
  const [rejected] = effects.filter((effect) => effect.type === "readRejected");
  assert(rejected?.type === "readRejected" && rejected.id === 5);
});

test("Membership: a change is refused while the previous one is uncommitted", () => {
  const server = new Server({});
  server.lead();
  const codeOf = (brick: number) => {
    const effects = server.give({
      type: "changeMembership",
      id: 1,
      change: { type: "addLearner", brick },
    });
    const rejected = effects.find((effect) => effect.type === "rejected");
    return rejected?.type === "rejected" ? rejected.fault.code : "accepted";
  };
  assert.equal(codeOf(4), "change_pending");
  server.flush();
  server.acknowledge(2, 2);
  assert.equal(codeOf(4), "accepted");
  assert.equal(codeOf(5), "change_pending");
  server.flush();
  server.acknowledge(2, 3);
  assert.equal(codeOf(4), "invalid_change");
  assert.equal(codeOf(5), "accepted");
});

test("Membership: a new leader refuses changes until it commits an entry of its term", () => {
  const configuration = { voters: [1, 2, 3], learners: [] };
  const snapshot = { index: 10, term: 2, configuration, data: Buffer.alloc(0) };
  const server = new Server({ snapshot, state: { term: 2 } });
  server.lead();
  const change = { type: "addLearner", brick: 4 } as const;
  const [rejected] = server
    .give({ type: "changeMembership", id: 1, change })
    .filter((effect) => effect.type === "rejected");
  assert(rejected?.type === "rejected" && rejected.fault.code === "change_pending");
});

test("Membership: a learner has no vote, and must catch up to be promoted", () => {
  const server = new Server({ voters: [1, 2], learners: [3] });
  server.lead();
  server.flush();
  server.acknowledge(3, 2);
  assert.equal(server.raft.commitIndex, 0);
  server.acknowledge(2, 2);
  const promote = {
    type: "changeMembership",
    id: 1,
    change: { type: "promote", brick: 3 },
  } as const;
  server.nowMs += timing.electionTimeoutMsMin + 1;
  const late = server.give(promote).find((effect) => effect.type === "rejected");
  assert(late?.type === "rejected" && late.fault.code === "not_caught_up");
  server.acknowledge(3, 2);
  assert(server.give(promote).some((effect) => effect.type === "accepted"));
  server.flush();
  // There are three voters as soon as the change is in the log.
  server.acknowledge(3, 3);
  assert.equal(server.raft.commitIndex, 3);
});

test("Membership: a leader that removes itself steps down once the change is committed", () => {
  const server = new Server({});
  server.lead();
  server.flush();
  server.acknowledge(2, 2);
  server.give({ type: "changeMembership", id: 1, change: { type: "remove", brick: 1 } });
  server.flush();
  server.acknowledge(2, 3);
  assert.equal(server.raft.role.name, "leader");
  server.take();
  server.acknowledge(3, 3);
  assert.equal(server.raft.commitIndex, 3);
  assert.equal(server.raft.role.name, "follower");
  assert(server.replies().some((message) => message.type === "timeoutNow"));
});

test("Membership: learners never stand for election, but vote when asked", () => {
  const server = new Server({ voters: [2, 3], learners: [1] });
  assert.equal(server.raft.wakeAtMs, 0);
  server.wait(0);
  assert.equal(server.raft.wakeAtMs, Number.POSITIVE_INFINITY);
  server.receive(2, vote(2, [1, 1]));
  server.flush();
  assert.deepEqual(server.replies(), [{ type: "voteReply", term: 2, granted: true }]);
});

test("A leader that resigns abstains for a while, and stays if it is elected again", () => {
  const server = new Server({});
  server.lead();
  server.give({ type: "resign" });
  server.wait(4 * timing.electionTimeoutMsMax);
  assert.equal(server.raft.role.name, "follower");
  server.lead();
  server.give({ type: "resign" });
  assert.equal(server.raft.role.name, "leader");
});

test("Transfer: proposals are refused until the target takes over or the transfer times out", () => {
  const server = new Server({});
  server.lead();
  server.give({ type: "transferLeadership", to: 2 });
  assert(!server.replies().some((message) => message.type === "timeoutNow"));
  const refused = server.give({
    type: "propose",
    proposals: [{ id: 1, payload: Buffer.from("x") }],
  });
  assert(
    refused.some((effect) => effect.type === "rejected" && effect.fault.code === "transferring"),
  );
  server.acknowledge(2, 2);
  assert.deepEqual(
    server
      .take()
      .filter(({ message }) => message.type === "timeoutNow")
      .map(({ to }) => to),
    [2],
  );
  for (let at = 0; at < 12; at += 1) {
    server.wait(timing.heartbeatMs);
    server.acknowledge(3, 2);
  }
  const taken = server.give({ type: "propose", proposals: [{ id: 2, payload: Buffer.from("x") }] });
  assert(taken.some((effect) => effect.type === "accepted"));
});

test("Transfer: the target starts an election at once, although the leader is alive", () => {
  const server = new Server({});
  server.receive(2, { type: "heartbeat", term: 1, round: 1, commitIndex: 0 });
  server.take();
  server.receive(2, { type: "timeoutNow", term: 1 });
  server.flush();
  assert.deepEqual(server.replies(), [vote(2, [1, 1], true), vote(2, [1, 1], true)]);
});

test("Snapshots: a snapshot that matches the log keeps the entries after it", () => {
  const server = new Server({ terms: [2, 2, 2] });
  receiveSnapshot(server, { index: 3, term: 2 });
  assert.deepEqual(terms(server.raft), [2]);
  assert.equal(server.raft.appliedIndex, 3);
});

test("Snapshots: a snapshot that conflicts with the log replaces it", () => {
  const server = new Server({ terms: [2, 2, 2] });
  receiveSnapshot(server, { index: 3, term: 3 });
  assert.deepEqual(terms(server.raft), []);
  assert.equal(server.raft.log.lastIndex, 3);
  const work = server.effects.filter((effect) => effect.type === "persist").at(-1);
  assert(work?.type === "persist" && work.resetsLog && work.snapshot?.index === 3);
  const reply = server.replies().find((message) => message.type === "appendReply");
  assert.equal(reply, undefined, "not before it is durable");
  server.flush();
  assert(server.replies().some((message) => message.type === "appendReply" && message.index === 3));
});

function receiveSnapshot(server: Server, { index, term }: { index: number; term: number }): void {
  server.receive(2, {
    type: "snapshotChunk",
    term: 4,
    index,
    snapshotTerm: term,
    configuration: { voters: [1, 2, 3], learners: [] },
    sizeBytes: 0,
    checksum: 0,
    offsetBytes: 0,
    bytes: Buffer.alloc(0),
  });
}

test("Log loss: a server that may have lost entries neither votes nor stands for election", () => {
  const healing = { throughIndex: 9, term: 2 };
  const server = new Server({ terms: [2], state: { term: 2, healing } });
  server.receive(3, vote(3, [20, 2]));
  server.flush();
  assert.deepEqual(server.replies(), [{ type: "voteReply", term: 3, granted: false }]);
  server.wait(60_000);
  assert.equal(server.raft.role.name, "follower");
});

test("Log loss: recovery ends once the leader has resent all lost entries durably", () => {
  const healing = { throughIndex: 4, term: 2 };
  const server = new Server({ terms: [2], state: { term: 2, healing } });
  server.receive(2, append(2, [2, 2], [2], 4));
  server.flush();
  assert.notEqual(server.raft.healing, null);
  server.receive(2, append(2, [3, 2], [2], 4));
  assert.notEqual(server.raft.healing, null, "not yet durable");
  server.flush();
  assert.equal(server.raft.healing, null);
});

test("Log loss: recovery waits for a flush of entries that overwrote durable ones", () => {
  const healing = { throughIndex: 4, term: 2 };
  const server = new Server({ terms: [2, 2, 2], state: { term: 2, healing } });
  server.receive(2, append(3, [1, 1], [3, 3, 3]));
  assert.notEqual(server.raft.healing, null);
  server.flush();
  assert.equal(server.raft.healing, null);
});

test("Log loss: an earlier flush does not count for entries that were overwritten since", () => {
  const healing = { throughIndex: 3, term: 2 };
  const server = new Server({ state: { term: 2, healing } });
  server.receive(2, append(2, [1, 1], [2]));
  const first = server.raft.outbox.issuedTicket;
  server.receive(2, append(3, [1, 1], [3, 3]));
  server.give({ type: "persisted", ticket: first });
  assert.equal(server.raft.outbox.durableIndex, 1);
  server.flush();
  assert.equal(server.raft.healing, null);
});

test("Log loss: recovery ends when a newer leader with a shorter log commits an entry", () => {
  const healing = { throughIndex: 40, term: 2 };
  const server = new Server({ terms: [2], state: { term: 2, healing } });
  server.receive(2, append(3, [2, 2], [3], 2));
  server.flush();
  assert.notEqual(server.raft.healing, null);
  server.receive(2, append(3, [3, 3], [], 3));
  assert.equal(server.raft.healing, null);
});

test("Repair: a damaged entry is requested from all members, and must match index and term", () => {
  const server = new Server({ terms: [2, 2], holes: [2] });
  server.wait(0);
  const asked = server.take().filter(({ message }) => message.type === "repairRequest");
  server.wait(60_000);
  assert.equal(server.raft.role.name, "follower", "a leader gives others every entry");
  server.take();
  assert.deepEqual(
    asked.map(({ to }) => to),
    [2, 3],
  );
  server.receive(2, append(2, [3, 2], [], 3));
  server.flush();
  const [reply] = server.replies();
  assert(reply?.type === "appendReply" && reply.ok && reply.index === 1);
  assert.equal(server.raft.appliedIndex, 1);
  server.receive(3, { type: "repairReply", term: 2, entries: [command(2, 1)] });
  assert.deepEqual(server.raft.log.holes, [2]);
  server.receive(3, { type: "repairReply", term: 2, entries: [command(2, 2)] });
  assert.deepEqual(server.raft.log.holes, []);
  assert.equal(server.raft.appliedIndex, 3);
});

test("Limits: oversized proposals and too many uncommitted bytes are refused", () => {
  const server = new Server({});
  server.lead();
  const faultOf = (bytes: number) => {
    const proposals = [{ id: 1, payload: Buffer.alloc(bytes) }];
    const effects = server.give({ type: "propose", proposals });
    const rejected = effects.find((effect) => effect.type === "rejected");
    return rejected?.type === "rejected" ? rejected.fault.code : null;
  };
  assert.equal(faultOf(server.raft.limits.payloadBytesMax + 1), "too_large");
  let taken = 0;
  while (faultOf(server.raft.limits.payloadBytesMax) === null) taken += 1;
  // The initial configuration entry is uncommitted too.
  const { uncommittedBytesMax, payloadBytesMax } = server.raft.limits;
  assert.equal(taken, uncommittedBytesMax / payloadBytesMax - 1);
  assert.equal(faultOf(server.raft.limits.payloadBytesMax), "busy");
});
