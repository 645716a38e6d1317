import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { type Node, parseSync } from "oxc-parser";
import { codeFiles, type SourceFile } from "./testing/source-files.ts";

/**
 * A form or command that sends two changes can be refused or interrupted between them, and leaves
 * the first one behind. So no function of the dashboard or the command line sends more than one.
 * What belongs together needs one route, which commits it with `Admin.submitAll`.
 */

/** The files and folders of tools/endisk/ that may send several changes, and why. */
const inSteps: Readonly<Record<string, string>> = {
  "commands/accounts/token-file-io.ts": "the certificate serves all later tokens too",
  "commands/bricks/setup-machine.ts": "it starts bricks between the calls, and a repeat goes on",
  "commands/claim.ts": "each claim is one call, and a repeat goes on with the others",
  "commands/proxmox/proxmox.ts": "a repeat uses the empty project and the certificate",
  "kubernetes/": "a loop that makes what is missing",
  "mount/": "it begins a mount, renews it, and ends it",
  "transfer/": "the calls build a hidden volume, which gets its name last or is removed",
  "up/owner-link.ts": "the certificate serves all later links too",
};

const isFunction = ({ type }: Node) => /^(?:Arrow)?Function/.test(type);
const isLoop = ({ type }: Node) => /^(?:For\w*|While|DoWhile)Statement$/.test(type);

function childrenOf(node: Node): Node[] {
  return Object.values(node)
    .flat()
    .filter((value) => typeof value?.type === "string");
}

function namesChange(node: Node | undefined): boolean {
  if (node?.type === "ConditionalExpression") return childrenOf(node).some(namesChange);
  return node?.type === "Literal" && String(node.value).startsWith("POST /v1/");
}

function leaves(node: Node): boolean {
  if (node.type === "BlockStatement") return node.body.some(leaves);
  return node.type === "ReturnStatement" || node.type === "ThrowStatement";
}

/** The most changes that one run of this code sends. `isSender` knows the functions that do. */
function changesIn(node: Node | null | undefined, isSender: (name: string) => boolean): number {
  if (!node || isFunction(node)) return 0;
  const count = (child: Node | null | undefined) => changesIn(child, isSender);
  const inTurn = ([first, ...rest]: Node[]): number => {
    if (first === undefined) return 0;
    if (first.type !== "IfStatement" || !leaves(first.consequent))
      return count(first) + inTurn(rest);
    return Math.max(count(first), count(first.test) + count(first.alternate) + inTurn(rest));
  };
  if (node.type === "IfStatement" || node.type === "ConditionalExpression") {
    return count(node.test) + Math.max(count(node.consequent), count(node.alternate));
  }
  if (node.type === "SwitchStatement") return Math.max(0, ...node.cases.map(count));
  const inside = inTurn(childrenOf(node));
  if (node.type !== "CallExpression") return isLoop(node) ? 2 * inside : inside;
  const { callee, arguments: given } = node;
  const called = callee.type === "Identifier" ? callee.name : "";
  // `change` only describes a call. A dialog takes one, and sends it.
  const sends =
    (given.some(namesChange) && called !== "change") || (called !== "" && isSender(called));
  // A callback runs as part of this code, and that of `map` many times.
  const { property } = callee.type === "MemberExpression" ? callee : {};
  const method = property?.type === "Identifier" ? property.name : "";
  const times = /^(?:map|flatMap|forEach)$/.test(method)
    ? 2
    : Number(/^(?:then|catch)$/.test(method));
  const inCallbacks = given.filter(isFunction).map((callback) => inTurn(childrenOf(callback)));
  return inside + Number(sends) + times * Math.max(0, ...inCallbacks);
}

/** `name` is a function's file and name; `place` has the name of its top-level declaration. */
function functionsOf({ path, text }: SourceFile) {
  const { program, module } = parseSync(path, text);
  const imported = new Map(
    module.staticImports.flatMap(({ entries, moduleRequest }) =>
      entries.map(({ localName }) => [localName.value, join(dirname(path), moduleRequest.value)]),
    ),
  );
  const fileOf = (name: string) => imported.get(name) ?? path;
  const found: { place: string; name: string; node: Node }[] = [];
  const visit = (node: Node, top: string, variable: string) => {
    const id = "id" in node && node.id?.type === "Identifier" ? node.id.name : "";
    if (isFunction(node))
      found.push({ place: `${path} ${top || id}`, name: `${path} ${id || variable}`, node });
    for (const child of childrenOf(node)) visit(child, top || id, isFunction(node) ? "" : id);
  };
  visit(program, "", "");
  return found.map((one) => ({ ...one, fileOf }));
}

/** The places of the functions that can send more than one change. */
function sendingSeveral(files: readonly SourceFile[]): string[] {
  const functions = files
    .filter(({ text }) => /"POST \/v1\/|\bawait\b/.test(text))
    .flatMap(functionsOf);
  const senders = new Set<string>();
  const countOf = ({ node, fileOf }: (typeof functions)[number]) => {
    const isSender = (name: string) => senders.has(`${fileOf(name)} ${name}`);
    return Math.max(0, ...childrenOf(node).map((child) => changesIn(child, isSender)));
  };
  for (let known = -1; known < senders.size;) {
    known = senders.size;
    for (const one of functions) if (countOf(one) > 0) senders.add(one.name);
  }
  return [...new Set(functions.filter((one) => countOf(one) > 1).map(({ place }) => place))];
}

test("no form of the dashboard, and no command of endisk, sends two changes", () => {
  const files = ["control/dashboard/page/", "tools/endisk/"].map((folder) =>
    codeFiles.filter(({ path }) => path.startsWith(folder) && !/\.test\.|\/testing\//.test(path)),
  );
  const reasonOf = (place: string) =>
    Object.keys(inSteps).find((start) => place.startsWith(`tools/endisk/${start}`)) ?? place;
  const found = new Set(files.flatMap(sendingSeveral).map(reasonOf));
  assert.deepEqual([...found].sort(), Object.keys(inSteps));
});

test("two changes are found in turn, in a loop and behind a function, but not in two branches", () => {
  const post = 'api("POST /v1/volumes")';
  const text = `
    async function inTurn() { await ${post}; await ${post}; }
    async function inLoop(all) { for (const one of all) await ${post}; }
    function inMap(all) { return Promise.all(all.map(() => ${post})); }
    function helper() { return ${post}; }
    function Form() { const act = () => helper().then(() => ${post}); }
    function either(isNew) { if (isNew) return ${post}; return isOld ? ${post} : helper(); }`;
  const names = ["inTurn", "inLoop", "inMap", "Form"].map((name) => `form.ts ${name}`);
  assert.deepEqual(sendingSeveral([{ path: "form.ts", text }]), names);
});

test("only the shared dialog has a Cancel button, which it disables while a call is in flight", () => {
  const own = codeFiles.filter(
    ({ path, text }) =>
      path.startsWith("control/dashboard/page/") && text.includes(">Cancel</button>"),
  );
  assert.deepEqual(
    own.map(({ path }) => path),
    ["control/dashboard/page/parts/dialog.ts"],
  );
});
