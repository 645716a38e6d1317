import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule by which a secondary has what its mirror promises. */
export const mirrorMutants: readonly Mutant[] = [
  ...inFile("test/sim/mirrors/guarantees.test.ts", [
    {
      name: "mirror: a read returns the data of a write that still waits",
      file: "brick/volume/gateway/gateway-reads.ts",
      text: "&& !this.#hasPassedMirror;",
      instead: "&& this.#hasPassedMirror;",
      scenario: "a read does not show a later write that the secondary lacks",
    },
    {
      name: "mirror: a gateway answers after its lease has ended",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "return this.#needsMirror;",
      instead: "return false;",
      scenario:
        "a gateway whose lease has ended does not answer a write that the secondary confirms",
    },
    {
      name: "mirror: a protected mirror answers during a resync",
      file: "brick/mirror/answer-gate.ts",
      text: "if (stream === null || !stream.isInSync) return false;",
      instead: "if (stream === null) return false;",
      scenario: "a protected mirror answers nothing during a resync",
    },
    {
      name: "mirror: answers begin to wait only after the end of the resync",
      file: "control/mirror/primary-session.ts",
      text: "if (this.#isProtecting()) served.gate.beginWaiting(revision);",
      instead: "",
      scenario: "a mirror that becomes protected has answered nothing since the end of its resync",
    },
    {
      name: "mirror: waiting writes keep their ranges during a resync",
      file: "brick/mirror/answer-gate.ts",
      text: "if (last === null || last.stream !== stream || !this.#mustAnswersWait()) return false;",
      instead:
        "if (last === null || last.stream !== stream || !this.#mustAnswersWait()) return !this.mayAnswer(uuid, last);",
      scenario:
        "a strict mirror answers no write without the secondary, and goes on when it is back",
    },
    {
      name: "mirror: received records are dropped when a session ends",
      file: "brick/mirror/record-applier.ts",
      text: "async drain(): Promise<void> {",
      instead: "async drain(): Promise<void> { this.#hasFailed = true;",
      scenario: "network-sync loses nothing that a slow secondary has received but not stored",
    },
    {
      name: "mirror: the end of an attachment answers waiting writes with GOOD",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: 'this.answer(unavailable("the other site has not confirmed the write"));',
      instead: "this.answer(null);",
      scenario: "a write that waits for the secondary fails when its attachment ends",
    },
    {
      name: "mirror: network-sync answers early although acknowledgements have stopped",
      file: "brick/mirror/answer-gate.ts",
      text: " && unacknowledgedMs < unacknowledgedMsMax;",
      instead: ";",
      scenario: "network-sync stops answering one second after acknowledgements have stopped",
    },
    {
      name: "mirror: an encrypted volume is stored unencrypted at the secondary",
      file: "control/mirror/follower.ts",
      text: "const key = isEncrypted ? await deps.keys.make(uuid, copies) : null;",
      instead: "const key = null;",
      scenario: "encrypted volumes are encrypted at the secondary too, and can be read there",
    },
    {
      name: "mirror: a volume that asks for remote-sync is answered as in network-sync",
      file: "brick/mirror/answer-gate.ts",
      text: "member.uuid === uuid && member.isRemoteSync",
      instead: "member.uuid !== uuid && member.isRemoteSync",
      scenario: "a single volume of a network-sync mirror waits as in remote-sync",
    },
    {
      name: "mirror: a strict mirror times out",
      file: "brick/mirror/answer-gate.ts",
      text: "isLate && record()?.settings.isStrict === false",
      instead: "isLate",
      scenario:
        "a strict mirror answers no write without the secondary, and goes on when it is back",
    },
  ]),
  ...inFile("test/sim/mirrors/stream.test.ts", [
    {
      name: "mirror: the secondary ignores what a record depends on",
      file: "brick/mirror/record-applier.ts",
      text: "header === null || header.after > this.#storedBytes",
      instead:
        'header === null || (header.kind === "endOfResync" && header.after > this.#storedBytes)',
      scenario: "a power cut of the secondary never leaves a write without one that it depends on",
    },
    {
      name: "mirror: the landed pieces of a failed write are not sent",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "this.#mirroredNow()?.send(",
      instead: "if (this.#fault === null) this.#mirroredNow()?.send(",
      scenario: "a write that fails halfway leaves the same at both sites",
    },
    {
      name: "mirror: a bookmark advances before the acknowledgement",
      file: "control/mirror/primary-session.ts",
      text: "await session.until(() => link.acknowledgedBytes >= lengthBytes);",
      instead:
        "await session.until(() => link.acknowledgedBytes >= lengthBytes || this.#served.resync === null);",
      scenario: "a bookmark does not pass a write that the secondary has not acknowledged",
    },
    {
      name: "mirror: a bookmark advances past writes in flight",
      file: "control/mirror/primary-session.ts",
      text: "const gateways = this.#isStreaming ? this.#gateways : [];",
      instead: "const gateways = [];",
      scenario: "a bookmark does not pass a write that has landed unknown to its gateway",
    },
    {
      name: "mirror: writes of the old session may still land in the new one",
      file: "control/mirror/follower.ts",
      text: "await before?.drain();",
      instead: "void before?.drain();",
      scenario: "writes of an old session do not land after those of the next one",
    },
    {
      name: "mirror: a delayed, older session displaces a newer one",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "session[1] - before.session[1]) <= 0",
      instead: "session[1] - before.session[1]) === 0",
      scenario: "a greeting that comes late does not displace a newer session",
    },
    {
      name: "mirror: a record refers to lent memory instead of copying it",
      file: "brick/mirror/record-sender.ts",
      text: "if (this.session.endReason === null) this.link.append(encodeRecord(header, data));",
      instead:
        "for (const part of [encodeRecord(header, data).subarray(0, 24), ...data]) this.link.append(part);",
      scenario: "a write that waits in the queue survives the release of the host's memory",
    },
    {
      name: "mirror: an atomic write is applied as a plain one",
      file: "brick/mirror/record-applier.ts",
      text: "gateway.writeAtomic(offset, [data])",
      instead: "gateway.write(offset, [data])",
      scenario: "a power cut of the secondary leaves an atomic write whole or absent",
    },
    {
      name: "mirror: two sessions use the same UDP key",
      file: "control/mirror/primary-session.ts",
      text: 'key: random(32).toString("hex")',
      instead: "key: this.#mirror.id.repeat(2)",
      scenario: "each session has a key of its own for its UDP packets, also after a restart",
    },
  ]),
  ...inFile("test/sim/mirrors/resync.test.ts", [
    {
      name: "mirror: a streaming resync sends its snapshot's data, without the range lock",
      file: "brick/mirror/resync.ts",
      text: "if (streamed === null) {",
      instead: "if (streamed === null || differences.length > 0) {",
      scenario: "a streaming resync does not overwrite a newer write with the data of its snapshot",
    },
    {
      name: "mirror: the primary takes its snapshot before it streams",
      file: "control/mirror/primary-session.ts",
      text: "if (this.#isStreaming) served.gate.streamTo(stream);\n    const syncedMs = Math.floor(deps.clock.wallMs());\n    const snapshot = await served.takeSnapshot();",
      instead:
        "const syncedMs = Math.floor(deps.clock.wallMs());\n    const snapshot = await served.takeSnapshot();\n    if (this.#isStreaming) served.gate.streamTo(stream);",
      scenario: "no write falls between the primary's snapshot and the start of its stream",
    },
    {
      name: "mirror: empty grains are skipped",
      file: "brick/mirror/resync.ts",
      text: "here[index] === grainState.same &&",
      instead: "here[index] !== grainState.changed &&",
      scenario: "a grain that was unmapped is unmapped at the secondary",
    },
    {
      name: "mirror: the secondary's own changes are not compared",
      file: "control/mirror/primary-session.ts",
      text: "hasOwnChanges: volumes[member]!.hasBookmark,",
      instead: "hasOwnChanges: false,",
      scenario: "a failback sends only differences, and undoes what the old primary wrote alone",
    },
    {
      name: "mirror: a bookmark stays valid after a rollback",
      file: "brick/volume/snapshot/snapshot-reader.ts",
      text: "older.branch === newer.branch && older.generation",
      instead: "older.generation",
      scenario:
        "after a rollback the secondary gets the older data, and the mirror is protected again",
    },
    {
      name: "mirror: a second resync replaces the recovery snapshot",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "mirror.isConsistent ? mirror.snapshot : mirror.recovery;",
      instead: "mirror.snapshot;",
      scenario: "a second resync keeps the recovery snapshot of the first",
    },
    {
      name: "mirror: a failover during a resync does not roll back",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "const recovered = withRecovered(state, mirror, mirror.members);",
      instead: "const recovered = state;",
      scenario: "a failover during a resync goes back to the last consistent state",
    },
    {
      name: "mirror: an operator's snapshot captures an inconsistent secondary",
      file: "control/state/mirrors/mirror-rules.ts",
      text: "volumes[uuid] = { ...recovery.volumes[uuid], takenMs: recovery.takenMs };",
      instead: "",
      scenario: "an operator's snapshot during a resync has the last consistent state",
    },
    {
      name: "mirror: a journal takes recovery points of an inconsistent secondary",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: ".filter(([uuid]) => !isInconsistent(state, uuid))",
      instead: "",
      scenario: "a journal takes no recovery point during a resync",
    },
  ]),
  ...inFile("test/sim/mirrors/hostile-site.long.test.ts", [
    {
      name: "mirror: a site that may not take over fences the primary by claiming a higher term",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "term > mirror.term && mayTakeOver",
      instead: "term > mirror.term",
      scenario: "a site that may not take over cannot stop the primary, whatever it claims",
    },
  ]),
  ...inFile("test/sim/mirrors/members.test.ts", [
    {
      name: "mirror: a copy does not lock its source in another volume",
      file: "brick/volume/gateway/change.ts",
      text: "{ offsetBytes, lengthBytes, ...foreign }",
      instead: "{ offsetBytes, lengthBytes }",
      scenario: "the secondary never has a copy without the write to another volume that it copied",
    },
  ]),
  ...inFile("test/sim/mirrors/failures.test.ts", [
    {
      name: "mirror: a failover replaces an existing bookmark",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "bookmark: member.bookmark ?? own",
      instead: "bookmark: own",
      scenario:
        "a demoted site that takes over again before a resync still sends what it wrote alone",
    },
  ]),
  ...inFile("test/sim/mirrors/forced-quorum.test.ts", [
    {
      name: "forced quorum: a reverted secondary asks for nothing",
      file: "control/mirror/secondary-session.ts",
      text: "isInDoubt = mirror.mayHaveReverted === true ||",
      instead: "isInDoubt =",
      scenario: "a secondary that has reverted gets again what it had acknowledged",
    },
    {
      name: "forced quorum: a reverted primary is not heard",
      file: "control/mirror/secondary-session.ts",
      text: "=== true || asked.mayHaveReverted === true;",
      instead: "=== true;",
      scenario: "the secondary follows a primary that has reverted, and keeps the lost writes",
    },
    {
      name: "forced quorum: the last copy of lost writes is overwritten",
      file: "control/mirror/secondary-session.ts",
      text: "hasMarkedData || asked.mayHaveReverted === true",
      instead: "hasMarkedData",
      scenario: "the secondary follows a primary that has reverted, and keeps the lost writes",
    },
    {
      name: "forced quorum: outdated bytes stand in for lost ones",
      file: "control/mirror/secondary-session.ts",
      text: "{ ...member, bookmark: voidBookmark }",
      instead: "member",
      scenario: "after a forced quorum, the secondary marks what the primary cannot read",
    },
    {
      name: "forced quorum: a demotion forgets the comparison",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "const demoted: MirrorRecord = { ...mirror,",
      instead: "const demoted: MirrorRecord = { ...compared(mirror),",
      scenario: "a primary that has reverted after a forced failover gets the lost writes back",
    },
    {
      name: "forced quorum: the comparison counts as done when it begins",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "{ ...mirror, isConsistent: false, recovery }",
      instead: "{ ...compared(mirror), isConsistent: false, recovery }",
      scenario: "the comparison after a forced quorum outlasts a power cut of both sites",
    },
    {
      name: "forced quorum: the mirror keeps its epoch",
      file: "control/state/bricks/force-commands.ts",
      text: "withNewEpoch(after, { ...mirror, task, mayHaveReverted: true }, undefined)",
      instead: "withMirror(after, { ...mirror, task, mayHaveReverted: true })",
      scenario: "a resync that began before a forced quorum does not count as the comparison",
    },
    {
      name: "forced quorum: an expelled brick keeps the writes that it was sent",
      file: "control/state/bricks/force-commands.ts",
      text: 'mirror.role !== "secondary" && mirror.term === 1',
      instead: "mirror.term === 1",
      scenario: "a secondary gets the writes that the primary has sent to an expelled brick",
    },
    {
      name: "forced quorum: a new primary ignores what an expelled brick was sent",
      file: "control/state/bricks/force-commands.ts",
      text: " && mirror.term === 1",
      instead: "",
      scenario:
        "a site that has taken over without the writes of an expelled brick has them kept aside",
    },
    {
      name: "forced quorum: a paired site admits the lost bricks",
      file: "control/site/site-fence.ts",
      text: "? undefined : known",
      instead: "? undefined : undefined",
      scenario: "a lost brick that misses the order to stop gets no session and no failover",
    },
    {
      name: "forced quorum: a paired site can make up an expulsion",
      file: "control/site/site-fence.ts",
      text: "![secret, nextSecret].some(isSignedWith)",
      instead: "false",
      scenario: "a site cannot stop the bricks of another with a notice of its own making",
    },
    {
      name: "forced quorum: a failover of the lost time happens again",
      file: "control/state/bricks/force-commands.ts",
      text: "? null : mirror.task",
      instead: "? mirror.task : mirror.task",
      scenario: "a forced quorum cancels a failover that may have ended in the lost time",
    },
    {
      name: "forced quorum: a running resync counts as the comparison",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "isCompared ? compared(mirror) : mirror",
      instead: "compared(mirror)",
      scenario:
        "a session that is open when an expelled brick is heard is followed by a comparison",
    },
    {
      name: "forced quorum: an open session delays the comparison for ever",
      file: "control/mirror/secondary-session.ts",
      text: "served.current().mayHaveReverted ||",
      instead: "",
      scenario:
        "a session that is open when an expelled brick is heard is followed by a comparison",
    },
    {
      name: "forced quorum: hearing of an expelled brick drops queued writes",
      file: "control/state/bricks/force-commands.ts",
      text: "withMirror(after, { ...mirror, mayHaveReverted: true, revision: mirror.revision + 1 })",
      instead:
        "withNewEpoch(after, { ...mirror, mayHaveReverted: true }, after.attachments[mirror.members[0].uuid])",
      scenario: "hearing of an expelled brick drops no write that the secondary has yet to store",
    },
    {
      name: "forced quorum: status offers the last copy for deletion",
      file: "control/health/space-holders.ts",
      text: "lastCopies.length === 0",
      instead: "true",
      scenario: "the secondary follows a primary that has reverted, and keeps the lost writes",
    },
    {
      name: "forced quorum: a reverted primary blames the secondary",
      file: "control/health/mirrors/mirror-status.ts",
      text: 'role === "primary" && record.mayHaveReverted',
      instead: "false",
      scenario: "a primary that has reverted does not say that the secondary has lost data",
    },
    {
      name: "forced quorum: a failover counts on from the reverted term",
      file: "control/state/mirrors/mirror-session-commands.ts",
      text: "mirror.mayHaveReverted ? termLeap : 0",
      instead: "0",
      scenario: "a reverted site that takes over outranks a primary whose term it has missed",
    },
    {
      name: "forced quorum: the site with the older data takes over unforced",
      file: "control/mirror/mirror-admin.ts",
      text: "mirror.mayHaveReverted && other.term >= term",
      instead: "false",
      scenario: "a site that has lost its own failover is told to fail over at the other one",
    },
  ]),
  ...inFile("test/sim/verbs/force-quorum.test.ts", [
    {
      name: "forced quorum: an expelled brick that runs on is forgotten",
      file: "control/membership/expulsion.ts",
      text: "if (sinceMs < stopMsMax) this",
      instead: "this",
      scenario: "an expelled brick that runs on after its report is reported again",
    },
  ]),
];
