import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "../../../test/harness/wait-io.ts";
import { LateListener } from "./late-listener-io.ts";

function systemError(code: string): Error {
  return Object.assign(new Error(code), { code, syscall: "listen", address: "10.0.0.1", port: 1 });
}

test("a listener opens once its address appears", async () => {
  const lines: string[] = [];
  let attempts = 0;
  let closed = 0;
  const late = await LateListener.open({
    what: "--portal",
    open: async () => {
      attempts += 1;
      if (attempts < 2) throw systemError("EADDRNOTAVAIL");
      return {
        close: async () => {
          closed += 1;
        },
      };
    },
    log: (line) => lines.push(line),
  });
  assert.equal(late.isOpen, false);
  assert.match(
    lines[0]!,
    /^--portal: 10\.0\.0\.1:1 is not an address of this machine.* every 2 s$/,
  );
  await waitFor("the port", () => late.isOpen);
  assert.equal(attempts, 2);
  await late.close();
  assert.equal(closed, 1);
});

test("a listener fails without a retry if its address is in use", async () => {
  const open = () => Promise.reject(systemError("EADDRINUSE"));
  const opening = LateListener.open({ what: "--portal", open, log: () => {} });
  await assert.rejects(opening, { code: "EADDRINUSE" });
});
