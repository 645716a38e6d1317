import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule about what a mirror costs, or how it bears losses and operators. */
export const mirrorUpkeepMutants: readonly Mutant[] = [
  ...inFile("test/sim/mirrors/costs.test.ts", [
    {
      name: "mirror upkeep: an idle async mirror resyncs at each interval",
      file: "control/mirror/primary-session.ts",
      text: "await session.until(() => !this.#isUnchanged());",
      instead: "return;",
      scenario: "an idle mirror writes nothing, and both sites know its lag",
    },
    {
      name: "mirror upkeep: an idle secondary commits the time",
      file: "control/mirror/secondary-session.ts",
      text: "hasNewWrites && elapsedMs",
      instead: "elapsedMs",
      scenario: "an idle mirror writes nothing, and both sites know its lag",
    },
    {
      name: "mirror upkeep: a written mirror counts as idle",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "this.begunCount += 1;",
      instead: "",
      scenario: "the lag of an idle async mirror counts from its next write",
    },
    {
      name: "mirror upkeep: each bookmark hurries a collection",
      file: "brick/upkeep/gc/released-data.ts",
      text: 'return "brief";',
      instead: 'return "deleted";',
      scenario: "a trickle of mirrored writes begins no garbage collection",
    },
    {
      name: "mirror upkeep: a resync skips no stretch",
      file: "brick/mirror/resync.ts",
      text: "await equalRunsEnd(deps, first)",
      instead: "first",
      scenario: "no kind of resync visits all of a large volume",
    },
    {
      name: "mirror upkeep: a resync skips what only the secondary has",
      file: "brick/mirror/resync.ts",
      text: "if (isFull || hasOwnChanges) {",
      instead: "if (isFull && hasOwnChanges) {",
      scenario: "no kind of resync visits all of a large volume",
    },
    {
      name: "mirror upkeep: a resync rests while hosts wait",
      file: "control/mirror/primary-session.ts",
      text: "isAwaited: this.#isAwaited(),",
      instead: "",
      scenario: "a resync rests at neither site while hosts wait for it",
    },
  ]),
  ...inFile("test/sim/mirrors/losses.test.ts", [
    {
      name: "mirror upkeep: a secondary marks nothing",
      file: "brick/mirror/record-applier.ts",
      text: "checkStored(gateway, await gateway.markLost(offset, lengthBytes));",
      instead: "",
      scenario:
        "what the primary loses before it is sent is lost for all readers of the secondary, until it is overwritten",
    },
    {
      name: "mirror upkeep: marks destroy the last copy",
      file: "control/state/mirrors/mirror-losses.ts",
      text: "[...after.snapshots, kept]",
      instead: "after.snapshots",
      scenario:
        "what the primary loses before it is sent is lost for all readers of the secondary, until it is overwritten",
    },
    {
      name: "mirror upkeep: marks keep any number of snapshots",
      file: "control/state/mirrors/mirror-copies.ts",
      text: ".some(isAtLimit)",
      instead: ".some(() => false)",
      scenario: "a primary can make the secondary keep only a few snapshots",
    },
    {
      name: "mirror upkeep: marks cover newer writes",
      file: "brick/mirror/resync.ts",
      text: "Math.min(endBytes, read.fault.endBytes)",
      instead: "endBytes",
      scenario: "no mark covers what a host writes during the resync",
    },
    {
      name: "mirror upkeep: marks cover unchanged grains",
      file: "brick/mirror/resync.ts",
      text: "!(isLost && isUnchanged)",
      instead: "true",
      scenario:
        "a secondary that asks for everything keeps the good bytes that the primary has lost",
    },
    {
      name: "mirror upkeep: repair waits for marks",
      file: "brick/map/table/grain.ts",
      text: " && !isMarkedLost(extent)",
      instead: "",
      scenario: "marks hold up no drain at the secondary, and need no brick to be read",
    },
    {
      name: "mirror upkeep: marks outlast the loss",
      file: "control/mirror/served-mirror.ts",
      text: "presentLosses(state, volume).length > 0",
      instead: "false",
      scenario: "marks end when the primary finds its data again",
    },
    {
      name: "mirror upkeep: a copy with a lost map stays",
      file: "control/state/mirrors/mirror-losses.ts",
      text: 'mirror.role === "secondary" ||',
      instead: "",
      scenario: "a copy that has lost its map is made anew, and the hosts of a strict mirror go on",
    },
    {
      name: "mirror upkeep: hosts wait for the new copy after a lost map",
      file: "control/mirror/primary-session.ts",
      text: "volumes[at]?.isCopied === false",
      instead: "false",
      scenario: "a copy that has lost its map is made anew, and the hosts of a strict mirror go on",
    },
    {
      name: "mirror upkeep: a site with a lost map cannot be demoted",
      file: "control/state/mirrors/mirror-losses.ts",
      text: 'mirror.task === "demote"',
      instead: "false",
      scenario:
        "a primary that has lost its map leaves the secondary whole, and gets all back from it",
    },
    {
      name: "mirror upkeep: status hides a refill",
      file: "control/health/mirrors/mirror-status.ts",
      text: "if (record.isRefilling)",
      instead: "if (false)",
      scenario:
        "after more losses than can be listed all is compared, and hosts do not wait for that",
    },
    {
      name: "mirror upkeep: lost bytes of the secondary count as zeros",
      file: "brick/mirror/resync-messages.ts",
      text: "(grain) => lost.add(grain)",
      instead: "() => {}",
      scenario: "a grain that the secondary has lost differs, and is sent",
    },
    {
      name: "mirror upkeep: a secondary does not ask for its losses",
      file: "control/mirror/secondary-session.ts",
      text: "(isNew ? ranges : [])",
      instead: "[]",
      scenario: "the secondary of an idle mirror asks for what it has lost",
    },
    {
      name: "mirror upkeep: lost bytes of the primary are sent as zeros",
      file: "brick/mirror/resync.ts",
      text: "if (losses.has(grain)) {",
      instead: "if (losses.has(-1)) {",
      scenario:
        "what the primary loses before it is sent is lost for all readers of the secondary, until it is overwritten",
    },
    {
      name: "mirror upkeep: a secondary asks for ever for what both sites have lost",
      file: "control/mirror/secondary-session.ts",
      text: "!served.askedLosses.has(key)",
      instead: "true",
      scenario: "a mirror goes on, and goes idle, when both sites have lost the same data",
    },
  ]),
  ...inFile("test/sim/mirrors/handover.test.ts", [
    {
      name: "mirror upkeep: a pending failover ignores new hosts",
      file: "control/mirror/follower.ts",
      text: "deps.useOf(uuidsOf(known))",
      instead: "deps.useOf([])",
      scenario:
        "a pending failover is given up for a host that has logged in since, unless told to disconnect",
    },
    {
      name: "mirror upkeep: a failing mirror begins a planned failover",
      file: "control/mirror/mirror-admin.ts",
      text: "if (other.fault) {",
      instead: 'if (other.fault === "?") {',
      scenario: "a planned failover of a failing mirror is refused",
    },
    {
      name: "mirror upkeep: a cancellation does not reach the primary",
      file: "control/mirror/mirrors.ts",
      text: "void this.#watchForCancellation(served);",
      instead: "void 0;",
      scenario: "the primary serves again when a planned failover is cancelled",
    },
    {
      name: "mirror upkeep: a handover has no deadline",
      file: "control/mirror/mirrors.ts",
      text: "this.#hasTaken(served, handoverMsMax)",
      instead: "false",
      scenario: "a handover that cannot end is given up, with or without a link",
    },
    {
      name: "mirror upkeep: a strict mirror serves unprotected after a handover",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "{ role, isProtected: mirror.isProtected }",
      instead: "{ role, isProtected: false }",
      scenario: "a handover that cannot end is given up, with or without a link",
    },
    {
      name: "mirror upkeep: a failover does not ask for the other site's hosts",
      file: "control/mirror/follower.ts",
      text: "deps.useOf(uuidsOf(mirror))",
      instead: "deps.useOf([])",
      scenario:
        "each command that stops the primary names the hosts that use it, unless told to disconnect",
    },
  ]),
  ...inFile("test/sim/mirrors/mirror-routes.test.ts", [
    {
      name: "mirror upkeep: a repeated creation ignores its settings",
      file: "control/api/mirrors/mirror-changes.ts",
      text: "differing.length === 0",
      instead: "true",
      scenario: "a change keeps what it does not name, and a repeated request takes effect once",
    },
  ]),
  ...inFile("test/sim/mirrors/copies.test.ts", [
    {
      name: "mirror upkeep: a copy in use counts as renamed",
      file: "control/mirror/alignment.ts",
      text: "uses[at] === undefined",
      instead: "at >= 0",
      scenario: "a volume cannot join while a host keeps its name taken at the secondary",
    },
    {
      name: "mirror upkeep: a rename waits for the next session",
      file: "control/mirror/primary-session.ts",
      text: "this.#isResynced && this.#served.hasNewTraits()",
      instead: "false",
      scenario: "renames follow to the secondary at once, also swaps, and free the name there",
    },
    {
      name: "mirror upkeep: a rename replaces one of the secondary's own volumes",
      file: "control/state/mirrors/mirror-copies.ts",
      text: "if (isBlocked(name)) moves.delete(name);",
      instead: "isBlocked(name);",
      scenario: "both sites report a name that cannot follow, until it can",
    },
    {
      name: "mirror upkeep: a site puts a volume into any project",
      file: "control/mirror/alignment.ts",
      text: " && isOpenTo(deps.state(), site, project)",
      instead: "",
      scenario: "labels follow, and a project only while it is open to the site",
    },
    {
      name: "mirror upkeep: a site labels the volumes of any project",
      file: "control/mirror/alignment.ts",
      text: " || !isOpenTo(deps.state(), site, volume.project)",
      instead: "",
      scenario: "labels follow, and a project only while it is open to the site",
    },
    {
      name: "mirror upkeep: an unfinished copy stays",
      file: "control/state/mirrors/mirror-copies.ts",
      text: "members.filter(({ isCopied }) => !isCopied)",
      instead: "members.slice(0, 0)",
      scenario: "no half of a copy is left, however its mirroring ends",
    },
    {
      name: "mirror upkeep: an adopted volume stays half overwritten",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "adoption ?? recovery",
      instead: "recovery",
      scenario: "no half of a copy is left, however its mirroring ends",
    },
    {
      name: "mirror upkeep: a site adopts a volume without an offer",
      file: "control/state/mirrors/mirror-copies.ts",
      text: "isOfferOpen(offer, state)",
      instead: "!offer || isOfferOpen(offer, state)",
      scenario: "a site gets no volume that is not offered to it, in use, or unfit",
    },
  ]),
  ...inFile("test/sim/mirrors/losses.test.ts", [
    {
      name: "lost maps and marks: the primary keeps a volume without a map",
      file: "control/state/mirrors/mirror-losses.ts",
      text: 'mirror.role !== "primary" ||',
      instead: "true ||",
      scenario:
        "a strict mirror goes on without a volume whose map the primary has lost, and the secondary keeps that",
    },
    {
      name: "lost maps and marks: no common state is kept",
      file: "control/mirror/follower.ts",
      text: "copies.length === 0",
      instead: "true",
      scenario:
        "a strict mirror goes on without a volume whose map the primary has lost, and the secondary keeps that",
    },
    {
      name: "lost maps and marks: a former member keeps its name",
      file: "control/state/mirrors/mirror-losses.ts",
      text: "[...former, ...lost]",
      instead: "lost",
      scenario:
        "a strict mirror goes on without a volume whose map the primary has lost, and the secondary keeps that",
    },
  ]),
  ...inFile("test/sim/mirrors/marks.test.ts", [
    {
      name: "lost maps and marks: the report of marks waits for every brick",
      file: "brick/upkeep/loss/chunk-search.ts",
      text: "missing.every(isMarkedLost)",
      instead: "missing.length === 0",
      scenario: "marks stay lost data, and all work ends",
    },
    {
      name: "lost maps and marks: a rescue asks only the first grain for the key",
      file: "brick/rescue/lost-volumes.ts",
      text: "found.keyDomain ??=",
      instead: "if (found.endGrain === 0) found.keyDomain =",
      scenario: "a rescue reports marks, and knows an encrypted volume that begins with one",
    },
  ]),
  ...inFile("brick/volume/gateway/copy.slow.test.ts", [
    {
      name: "lost maps and marks: a copy of lost data is busy for ever",
      file: "brick/volume/gateway/copy-pieces.ts",
      text: "mustCarry: isLast",
      instead: "mustCarry: false",
      scenario: "a copy whose source chunk is on no brick fails after a bounded number of look-ups",
    },
  ]),
  ...inFile("brick/upkeep/gc/snapshot-space.test.ts", [
    {
      name: "lost maps and marks: marks count as the space of snapshots",
      file: "brick/upkeep/gc/snapshot-space.ts",
      text: "!hasStoredChunk(extent)",
      instead: "false",
      scenario: "a mark of lost data takes no space",
    },
  ]),
];
