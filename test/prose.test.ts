import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { codeFiles, documentFiles, root, type SourceFile } from "./testing/source-files.ts";

/** Checks the writing rules that can be automated, in comments and in documents. */

const columnsMax = 100;
const pageWordsMax = 2500;

interface Line {
  readonly place: string;
  readonly text: string;
}

const linesOf = ({ path, text }: SourceFile): Line[] =>
  text.split("\n").map((line, index) => ({ place: `${path}:${index + 1}`, text: line }));

const code = codeFiles.flatMap(linesOf);
const comments = code.filter(({ text }) => /^\s*(?:\/\*\*|\*|\/\/)/.test(text));
const documents = documentFiles.flatMap(linesOf);

const show = (lines: readonly Line[]) => lines.map(({ place, text }) => `${place}: ${text.trim()}`);

test("a comment is a sentence of its own: none begins with 'Of'", () => {
  const wrong = comments.filter(({ text }) => /^\s*(?:\/\*\*|\/\/) Of [a-z]/.test(text));
  assert.deepEqual(show(wrong), []);
});

test("comments and documents do not refer to machines or data as persons", () => {
  const wrong = [...comments, ...documents].filter(({ text }) => /\bwhoever\b/i.test(text));
  assert.deepEqual(show(wrong), []);
});

test(`no comment line is longer than ${columnsMax} columns`, () => {
  assert.deepEqual(show(comments.filter(({ text }) => text.length > columnsMax)), []);
});

test("every file that a document mentions exists", () => {
  const wrong = documents.flatMap(({ place, text }) =>
    [...text.matchAll(/`((?:brick|control|iscsi|tools|test|docs)\/[\w./-]+\w)`/g)]
      .filter(([, path]) => !existsSync(join(root, path!)))
      .map(([, path]) => `${place}: ${path}`),
  );
  assert.deepEqual(wrong, []);
});

/** The anchors that GitHub makes of a page's headings. */
function anchorsOf(text: string): string[] {
  const headings = text.replaceAll(/^```[\s\S]*?^```/gm, "").match(/(?<=^#+ ).*/gm) ?? [];
  return headings.map((heading) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

test("every link in a document leads to a file and a heading that exist", () => {
  const anchors = new Map(documentFiles.map(({ path, text }) => [path, anchorsOf(text)]));
  const wrong = documentFiles.flatMap(({ path, text }) =>
    (text.match(/(?<=\]\(|src="|srcset=")(?!https?:)[^)"\s]+/g) ?? [])
      .filter((link) => {
        const [file, anchor] = link.split("#");
        const target = file ? join(dirname(path), file) : path;
        if (anchor === undefined) return !existsSync(join(root, target));
        return !anchors.get(target)?.includes(anchor);
      })
      .map((link) => `${path}: ${link}`),
  );
  assert.deepEqual(wrong, []);
});

test("every document that the code mentions exists", () => {
  const wrong = code.filter(({ text }) =>
    text.match(/\bdocs\/[\w/-]+\.md/g)?.some((path) => !existsSync(join(root, path))),
  );
  assert.deepEqual(show(wrong), []);
});

test(`no page for operators has more than ${pageWordsMax} words`, () => {
  const long = documentFiles
    .filter(({ path }) => !/^docs\/(?:internals\/|formats\.md)/.test(path))
    .map(({ path, text }) => ({ path, words: text.match(/\S+/g)!.length }))
    .filter(({ words }) => words > pageWordsMax);
  assert.deepEqual(long, []);
});
