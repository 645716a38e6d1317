import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSync, Visitor } from "oxc-parser";
import { openApi } from "../control/api/http/openapi.ts";
import { routes } from "../control/api/http/routes.ts";
import { commandsUnder, fullName, helpOf } from "../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../tools/endisk/command-tree.ts";
import { scrapedMetrics } from "./docs/interfaces.ts";
import { documentFiles, readFolder, type SourceFile } from "./testing/source-files.ts";

/** Keeps END's former jargon, now replaced by standard terms, out of all text that users read. */

const replacedWords: readonly (readonly [pattern: string, instead: string])[] = [
  ["archiv(?:e[sd]?|ing)", "backup"],
  ["rooms?", "backup server, or space"],
  ["scores?", "digest"],
  ["cards?", "recovery file"],
  ["homes?", "pinned copy, or pinned brick"],
  ["moments?", "recovery point, or instant"],
  ["invitations?", "access token"],
  ["friends?", "backup server"],
  ["tasks?", "job"],
  ['roles?\\W{1,4}(?:look|change)|look\\W{1,3}(?:(?:or|and) \\W?)?change|look(?=[`"])', "viewer"],
  ["volume protect", "volume set"],
  ["endisk token", "endisk join-token"],
  ["endisk initiator", "endisk host"],
  ["(?<=--)key-file", "--recovery-file"],
  ["filling|growing(?! files)", "rebalancing"],
  ["by (?:itself|themselves)", "automatically"],
];

const exceptions = {
  scsiTasks: /task (?:set|management|aborted)|tasks_cleared/gi,
  environment: /XDG_\w+_HOME/g,
  venti: /calls a digest a score/g,
};

const exceptionsByPage: Readonly<Record<string, RegExp>> = {
  // The stored record of a mirror has a field `task`, which is no job.
  "docs/reference/state-commands.md": /`(?:setMirrorTask|task)`/g,
};

/** Lists each use of an obsolete term, also inside snake_case and camelCase names. */
function replacedIn(sources: readonly SourceFile[]): string[] {
  assert.ok(sources.length > 0);
  return sources.flatMap(({ path, text }) => {
    const words = [...Object.values(exceptions), exceptionsByPage[path] ?? /$^/g]
      .reduce((rest, allowed) => rest.replaceAll(allowed, ""), text.replaceAll(/\s+/g, " "))
      .replaceAll(/_|(?<=[a-z])(?=[A-Z])/g, " ");
    return replacedWords.flatMap(([pattern, instead]) =>
      [...words.matchAll(new RegExp(`\\b(?:${pattern})\\b`, "gi"))].map(({ index }) => {
        return `${path}: "${words.slice(Math.max(0, index - 30), index + 40)}": say ${instead}`;
      }),
    );
  });
}

/** Extracts the strings of a dashboard module, without its imports, CSS classes and ids. */
function textsOf({ path, text }: SourceFile): SourceFile {
  const texts: string[] = [];
  const { body, ...program } = parseSync(path, text).program;
  new Visitor({
    Literal: ({ value }) => void (typeof value === "string" && texts.push(value)),
    TemplateElement: ({ value }) => void texts.push(value.raw),
  }).visit({ ...program, body: body.filter(({ type }) => type !== "ImportDeclaration") });
  return { path, text: texts.join(" ").replaceAll(/\bclass="[^"]*"|\b(?:id|for)= +-\w+/g, "") };
}

test("the check finds obsolete terms in names and across lines, but skips allowed uses", () => {
  const count = (text: string) => replacedIn([{ path: "sample", text }]).length;
  assert.equal(count("endisk_home_bytes, lastArchiveMs, by\nitself, --role look, --key-file"), 5);
  assert.equal(count("--master-key-file, CLEAR TASK SET, XDG_CACHE_HOME, a look-up"), 0);
});

test("no `--help` text uses an obsolete term", () => {
  const helps = commandsUnder(endiskCommands()).map((command) => {
    return { path: fullName(command), text: helpOf(command) };
  });
  assert.deepEqual(replacedIn(helps), []);
});

test("the OpenAPI description uses no obsolete term", async () => {
  const text = JSON.stringify(await openApi(routes, async () => {}));
  assert.deepEqual(replacedIn([{ path: "openapi.json", text }]), []);
});

test("the dashboard's texts use no obsolete term", () => {
  const page = "control/dashboard/page";
  const texts = [
    ...readFolder(page, /(?<!\.test)\.ts$/).map(textsOf),
    ...readFolder(page, /\.html$/),
  ];
  assert.deepEqual(replacedIn(texts), []);
});

test("metrics and alert rules use no obsolete term", async () => {
  const metrics = (await scrapedMetrics()).map(({ name, labels, help }) => {
    return { path: name, text: `${name} ${labels} ${help}` };
  });
  assert.deepEqual(replacedIn([...metrics, ...readFolder("docs", /\.yml$/)]), []);
});

test("no document uses an obsolete term", () => {
  assert.deepEqual(replacedIn(documentFiles), []);
});
