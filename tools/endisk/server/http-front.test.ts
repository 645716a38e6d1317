import assert from "node:assert/strict";
import { test } from "node:test";
import { StubNode } from "../../../control/api/testing/stub-node.ts";
import { httpFront } from "./http-front.ts";

test("a brick has no code left to load when the first request arrives", () => {
  const serve = httpFront(new StubNode().node, { metrics: async () => "" });
  const statuses: number[] = [];
  const request = { url: "/", headers: { host: "elsewhere" }, socket: {} };
  const reply = { writeHead: (status: number) => statuses.push(status), end: () => {} };
  serve(request as never, reply as never, { localAddress: "127.0.0.1" } as never);
  assert.deepEqual(statuses, [403]);
});
