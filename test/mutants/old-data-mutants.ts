import { inFile, type Mutant } from "./mutant.ts";

/** Bugs by which old data would come back. */

const abandoned = [
  ...inFile("iscsi/portal.test.ts", [
    {
      name: "a portal runs the commands that a reset connection left in its socket",
      file: "iscsi/target-io.ts",
      text: "fd === null || isSocketClosedByPeer(fd)",
      instead: "fd === null",
      scenario: "a write that lies in the socket before a reset is not run",
    },
  ]),
  ...inFile("test/sim/rules/abandoned-write.test.ts", [
    {
      name: "a gateway begins a write of a reset connection",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "task.isAbandoned()",
      instead: "task.cancelled",
      scenario: "a write does not begin once its connection is reset, at any portal",
    },
    {
      name: "a portal forwards a write of a reset connection",
      file: "brick/volume/forward/forward-client.ts",
      text: "if (task?.isAbandoned())",
      instead: "if (task?.cancelled)",
      scenario: "a write does not begin once its connection is reset, at any portal",
    },
    {
      name: "a late write of a reset connection is not confirmed first",
      file: "brick/volume/forward/forward-service.ts",
      text: "gatewayMs - request.gatewayMs < unconfirmedMsMax",
      instead: "true",
      scenario: "a forwarded write that arrives late does not overwrite a later one",
    },
    {
      name: "a forwarded write is confirmed before it has its place in the order",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "operation.lock(origin.confirm);",
      instead: "(origin.confirm ?? ((done) => done(null)))(() => operation.lock(undefined));",
      scenario: "a write whose confirmation is late stays before the commands that follow it",
    },
    {
      name: "a forwarded write waits for its confirmation without a limit",
      file: "brick/volume/forward/forward-service.ts",
      text: "const confirmTimeoutMs = 2500;",
      instead: "const confirmTimeoutMs = 1e9;",
      scenario: "a portal that does not confirm a write holds other commands up only for seconds",
    },
    {
      name: "every forwarded write is confirmed",
      file: "brick/volume/forward/forward-client.ts",
      text: "told?.boot === at.boot ? told.ms : 0",
      instead: "0",
      scenario: "of a busy portal's writes, few are confirmed",
    },
  ]),
];

export const oldDataMutants: readonly Mutant[] = [...abandoned];
