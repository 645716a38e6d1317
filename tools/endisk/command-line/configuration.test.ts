import assert from "node:assert/strict";
import { test } from "node:test";
import { endiskCommands } from "../command-tree.ts";
import { configurationKeys, configuredOptions } from "./configuration.ts";

const read = (text: string, folder = "/srv/a") => configuredOptions({ path: "F", text }, folder);

test("a folder's section overrides the common lines, and holds for no other folder", () => {
  const text = "# all\nmemory=1GiB\ntrusted-proxy = ::1  10.0.0.9\r\n\n[/srv/a/]\n memory = 2GiB";
  const trustedProxy = ["::1", "10.0.0.9"];
  assert.deepEqual(read(text), { memory: "2GiB", trustedProxy });
  assert.deepEqual(read(text, "/srv/ab"), { memory: "1GiB", trustedProxy });
});

test("a wrong line is refused with its number, even in another folder's section", () => {
  assert.throws(() => read("[/srv/b]\nmemroy = 1GiB"), /F, line 2: "memroy" is none of memory, /);
  assert.throws(() => read("constructor = 1"), /"constructor" is none of/);
  assert.throws(() => read("memory = 1GiB\nmemory = 2GiB"), /line 2: memory is there twice/);
  assert.throws(() => read("[/srv/a]\n[/srv/a/]"), /line 2: .* is there twice/);
  for (const line of ["memory", "memory =", "[disk1]"]) assert.throws(() => read(line), /KEY = /);
});

test("every key is an option of `endisk brick`, and every option to repeat is a key", () => {
  const { options } = endiskCommands().commands.find((command) => command.name() === "brick")!;
  for (const [key, kind] of Object.entries(configurationKeys)) {
    assert.equal(options.find((option) => option.name() === key)?.variadic, kind === "list", key);
  }
  for (const option of options.filter(({ description }) => description.includes("every start"))) {
    assert.ok(option.name() in configurationKeys, option.name());
  }
});

test("the file means the same however an editor or a person writes it", () => {
  const expected = { masterKeyFile: "/etc/a#1 b", peer: ["a:1", "b:2"] };
  const clean = "# ours\n[/srv/a]\nmaster-key-file = /etc/a#1 b\npeer = a:1 b:2\n";
  for (const text of [
    clean,
    `\ufeff${clean.replaceAll("\n", "\r")}`,
    `; caf\ufffd\n${clean.replaceAll("\n", " \t# why\r\n")}`,
    `[ "/srv/a" ]\nMaster_Key_File="/etc/a#1 b" ; why\nPEER = "a:1", 'b:2',`,
  ]) {
    assert.deepEqual(read(text), expected, text);
  }
  assert.deepEqual(read("index = '/srv/a #1'"), { index: "/srv/a #1" });
  assert.throws(() => read('index = "/srv/a'), /line 1: the quotes of index do not match/);
  assert.throws(() => read("index = # none"), /KEY = /);
  assert.throws(() => read(Buffer.from(clean, "utf16le").toString()), /F is not UTF-8.*UTF-16/);
});

test("a section that misses the brick's folder only by case is refused by name", () => {
  assert.throws(
    () => read("[/srv/A]\nmemory = 1GiB"),
    /\[\/srv\/A\] does not exist: write \[\/srv\/a\]/,
  );
  assert.deepEqual(read("[/tmp]\nmemory = 1GiB", "/TMP"), {});
});
