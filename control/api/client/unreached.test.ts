import assert from "node:assert/strict";
import { test } from "node:test";
import { unreachedText, whyUnreached } from "./unreached.ts";

test("a connection error is explained in plain words", () => {
  assert.equal(
    whyUnreached("Error: connect ECONNREFUSED 127.0.0.1:1"),
    "nothing listens there: start that brick, or name one that runs",
  );
  assert.equal(whyUnreached("TypeError: something else"), "something else");
  assert.equal(whyUnreached(""), "no answer");
});

test("a connection error that several addresses share is printed once", () => {
  const away = [
    { address: "a:1", why: "nothing listens there" },
    { address: "b:1", why: "no answer in time" },
    { address: "c:1", why: "nothing listens there" },
  ];
  assert.equal(unreachedText(away), "a:1, c:1: nothing listens there; b:1: no answer in time");
});

test("the reason is found when all addresses of a host name fail", () => {
  const error = new AggregateError([new Error("connect ECONNREFUSED ::1:1")]);
  assert.match(whyUnreached(error), /^nothing listens there/);
});
