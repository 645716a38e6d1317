import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule about how a mirror bears losses and operators. */
export const mirrorUpkeepMutants: readonly Mutant[] = [
  ...inFile("test/sim/mirrors/costs.test.ts", [
    {
      name: "mirror upkeep: a written mirror counts as idle",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "this.begunCount += 1;",
      instead: "",
      scenario: "the lag of an idle async mirror counts from its next write",
    },
    {
      name: "mirror upkeep: a resync skips what only the secondary has",
      file: "brick/mirror/resync.ts",
      text: "if (isFull || hasOwnChanges) {",
      instead: "if (isFull && hasOwnChanges) {",
      scenario: "no kind of resync visits all of a large volume",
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
      name: "lost maps and marks: a rescue asks only the first grain for the key",
      file: "brick/rescue/lost-volumes.ts",
      text: "found.keyDomain ??=",
      instead: "if (found.endGrain === 0) found.keyDomain =",
      scenario: "a rescue reports marks, and knows an encrypted volume that begins with one",
    },
  ]),
];
