import assert from "node:assert/strict";
import { test } from "node:test";
import { scaleTop } from "./chart.ts";
import { sizesIn, typedText } from "./number-field.ts";
import { refusalText } from "./refusal.ts";
import { sizeBytesOf, sizeInput } from "./size-field.ts";

const gib = 1024 ** 3;

test("a chart's scale ends at a round number above the highest value", () => {
  assert.equal(scaleTop([0, 0], 1e6), 1.5e6);
  assert.equal(scaleTop([123e6], 1e6), 150e6);
  assert.equal(scaleTop([0.4, 7.9], 1), 10);
  for (let value = 1; value < 1e9; value *= 1.37) assert.ok(scaleTop([value], 1) > value);
});

test("a typed size is rounded up to whole MiB, and invalid text gives null", () => {
  assert.equal(sizeBytesOf({ text: "1.5", unit: "GiB" }), 1.5 * gib);
  assert.equal(sizeBytesOf({ text: " 1,5 ", unit: "GiB" }), 1.5 * gib);
  assert.equal(sizeBytesOf({ text: "0.0001", unit: "GiB" }), 1024 ** 2);
  for (const text of ["", " ", "0", "-1", "x", "1,000"]) {
    assert.equal(sizeBytesOf({ text, unit: "GiB" }), null, text);
  }
  assert.equal(sizeBytesOf({ text: "512 MiB", unit: "TiB" }), gib / 2);
  assert.deepEqual(sizeInput(1.5 * gib), { text: "1536", unit: "MiB" });
  assert.deepEqual(sizeInput(2048 * gib), { text: "2", unit: "TiB" });
  assert.deepEqual(sizeInput(100 * gib), { text: "100", unit: "GiB" });
});

test("a field opens with the text that was typed into it", () => {
  const measure = sizesIn(gib);
  for (const text of ["0", "0.05", "0.3", "1000", "12.345"]) {
    assert.equal(typedText(measure.read(text).value!, measure), text);
  }
});

test("a refusal has the form's labels in place of fields and options", () => {
  const labels = new Map(Object.entries({ to: "Recipients", encrypt: "Encrypt" }));
  const said = (fault: object) =>
    refusalText({ code: "invalid", message: "", ...fault }, (name) => labels.get(name));
  const wrongValues = [
    { field: "mail.to.0", text: '"ops" is not a mail address' },
    { field: "newHost", text: "is missing" },
  ];
  assert.equal(
    said({ wrongValues }),
    'Recipients: "ops" is not a mail address. New host is missing.',
  );
  const message = "use --accept-loss, --no-encrypt, --peer or `endisk x --to y`; a--b stays";
  assert.equal(
    said({ message, switches: ["acceptLoss"] }),
    "Use “Accept loss”, “Encrypt” off, `--peer` or `endisk x --to y`; a--b stays.",
  );
});
