import { type NexusId, reservationType } from "../../../brick/logical-unit/unit-record.ts";
import type { CommandOf } from "../commands.ts";

/** An example of each change that an initiator can make to a logical unit. */
export function unitChanges(host: string, nexus: NexusId): CommandOf<"changeUnit">["change"][] {
  const reserve = {
    type: "reserveOut",
    nexus,
    reservation: null,
    key: "0000000000000001",
    actionKey: "0000000000000001",
    aptpl: true,
    allTargetPorts: true,
    initiatorPorts: [],
    move: null,
  } as const;
  const reservation = reservationType.writeExclusive;
  const to = { initiatorPort: `${host},i,0x00023d000002`, targetPort: 2 };
  return [
    { ...reserve, action: "registerAndIgnore" },
    { ...reserve, action: "register", initiatorPorts: [to.initiatorPort] },
    { ...reserve, action: "reserve", reservation },
    { ...reserve, action: "release", reservation },
    { ...reserve, action: "preemptAndAbort", reservation },
    { ...reserve, action: "registerAndMove", move: { to, unregister: true } },
    { ...reserve, action: "clear" },
    { type: "reserve6", nexus },
    { type: "release6", nexus },
    { type: "nexusLost", nexus },
    { type: "reset", nexus },
    { type: "clearTaskSet", nexus },
    {
      type: "setMode",
      nexus,
      mode: { descriptorSense: true, writeProtected: false, taskAborted: true },
    },
    { type: "sanitizeStart", nexus, allowUnrestrictedExit: true, method: "crypto" },
    { type: "sanitizeProgress", progress: 100 },
    { type: "sanitizeEnd", ok: false },
    { type: "sanitizeExitFailure", nexus },
  ];
}
