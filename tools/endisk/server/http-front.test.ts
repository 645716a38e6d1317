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

test("plain HTTP is served at the machine's own address, but not to another machine", async () => {
  const serve = httpFront(new StubNode().node, { metrics: async () => "" });
  const statusFrom = (remoteAddress: string) =>
    new Promise((writeHead) => {
      const request = { url: "/v1/none", headers: { host: "10.0.0.1:3280" }, socket: {} };
      const client = { localAddress: "10.0.0.1", remoteAddress };
      serve(request as never, { writeHead, end: () => {} } as never, client as never);
    });
  assert.deepEqual([await statusFrom("10.0.0.1"), await statusFrom("10.0.0.2")], [404, 403]);
});
