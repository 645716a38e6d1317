import assert from "node:assert/strict";
import { test } from "node:test";
import { elementsOf, textOf } from "./xml-text.ts";

test("elements are found with attributes or without content, and not by a prefix of their name", () => {
  const xml = '<Keys/><Key a="1">x</Key><Key/><KeyCount>2</KeyCount><Key>&lt;&#65;</Key><Key>open';
  assert.deepEqual(elementsOf(xml, "Key"), ["x", "", "&lt;&#65;"]);
  assert.equal(textOf(xml.slice(25), "KeyCount"), "2");
  assert.equal(textOf("<Key>&lt;&#65;&constructor;</Key>", "Key"), "<A&constructor;");
});

// In quadratic time, each of these would take an hour.
test("megabytes of tags that are never closed are skipped", () => {
  for (const tag of ["<Code>", "<Code ", "<Codex"])
    assert.deepEqual(elementsOf(tag.repeat(1e6), "Code"), []);
});
