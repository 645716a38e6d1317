import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LatencyHistogram } from "../../../../brick/metrics/latency-histogram.ts";
import { StageTimes } from "../../../../brick/metrics/stage-times.ts";
import { type ProblemCode, problemSeverity } from "../../../../control/health/problem-codes.ts";
import { type Severity, severities } from "../../../../control/state/events.ts";
import { metricsText } from "./metrics.ts";

/** Checks alerts.yml against the metrics that a brick exports. */

const text = readFileSync(new URL("../../../packaging/chart/alerts.yml", import.meta.url), "utf8");

interface Rule {
  alert: string;
  /** The rule's YAML fields by key, such as expr, for, severity, summary and action. */
  fields: Map<string, string>;
}

/** Parses the subset of YAML that the file uses, and rejects anything else. */
function readRules(yaml: string): Rule[] {
  const rules: Rule[] = [];
  let folded: string | null = null;
  for (const [at, line] of yaml.split("\n").entries()) {
    if (/^\s*(#.*)?$/.test(line)) continue;
    const fields = rules.at(-1)?.fields;
    if (folded !== null && /^ {10}\S/.test(line)) {
      fields!.set(folded, `${fields!.get(folded)} ${line.trim()}`);
      continue;
    }
    folded = null;
    const head = /^ {6}- alert: (\w+)$/.exec(line);
    const field = /^(?: {8}| {10})([a-z]+):(?: (.*))?$/.exec(line);
    if (head !== null) rules.push({ alert: head[1]!, fields: new Map() });
    else if (field !== null && fields !== undefined) {
      const [, key, value = ""] = field;
      assert.ok(!fields.has(key!), `line ${at + 1}: ${key} twice`);
      assert.ok(isPlain(key!, value), `line ${at + 1}: ${value} needs quotes`);
      fields.set(key!, value === ">-" ? "" : value);
      if (value === ">-") folded = key!;
    } else assert.match(line, /^(groups:| {2}- name: endisk| {4}rules:)$/, `line ${at + 1}`);
  }
  return rules;
}

/** Whether the value is valid YAML: summary and action quoted, others without ": " or " #". */
function isPlain(key: string, value: string): boolean {
  if (key === "summary" || key === "action") return /^"[^"\\]*"$/.test(value);
  return !/: | #|^["'&*!|%@`]/.test(value);
}

const rules = readRules(text);

test("every alert has an expression, a severity, a summary and an action", () => {
  assert.ok(rules.length >= 10);
  assert.equal(new Set(rules.map(({ alert }) => alert)).size, rules.length);
  for (const { alert, fields } of rules) {
    for (const key of ["expr", "annotations", "summary", "action"]) {
      assert.ok(fields.has(key), `${alert} has no ${key}`);
    }
    if (alert === "EndiskProblem") assert.match(fields.get("expr")!, /by \(.*severity\)/);
    else assert.match(fields.get("severity")!, /^(warning|critical)$/, alert);
    if (fields.has("for")) assert.match(fields.get("for")!, /^\d+[smh]$/, alert);
    const expr = fields.get("expr")!;
    assert.notEqual(expr.trim(), "", alert);
    const count = (sign: string) => expr.split(sign).length;
    for (const [open, close] of ["()", "[]", "{}"].map((pair) => [pair[0]!, pair[1]!])) {
      assert.equal(count(open!), count(close!), `${alert}: ${open} and ${close}`);
    }
  }
});

test("an alert is at least as severe as its problem in `endisk status`", () => {
  const about = rules.filter(({ fields }) => fields.has("problem"));
  assert.ok(about.length >= 10);
  for (const { alert, fields } of about) {
    const problem = problemSeverity[fields.get("problem") as ProblemCode];
    assert.notEqual(problem, undefined, `${alert}: there is no problem ${fields.get("problem")}`);
    const rank = (severity: string) => severities.indexOf(severity as Severity);
    assert.ok(rank(fields.get("severity")!) >= rank(problem), `${alert}: ${problem}`);
  }
});

test("alerts use only metrics that a brick exports", async () => {
  const latencies = new Map([["flush", new LatencyHistogram()]]);
  const commands = () => [{ opcode: "READ(10)", status: "GOOD", count: 1 }];
  const stages = new StageTimes({ nowMs: () => 0 });
  const sources = { values: () => ({}), commands, latencies, stages };
  const exported = await metricsText(1, sources)({ withNames: true });
  const names = new Set(
    [...exported.matchAll(/^(?:# TYPE )?(endisk_\w+)[{ ]/gm)].map(([, name]) => name!),
  );
  const named = rules.flatMap(({ alert, fields }) =>
    [...fields.get("expr")!.matchAll(/\bendisk_\w+/g)].map(([name]) => ({ alert, name })),
  );
  assert.ok(named.length >= rules.length - 1);
  assert.deepEqual(
    named.filter(({ name }) => !names.has(name)),
    [],
  );
});
