import assert from "node:assert/strict";
import { registerHooks } from "node:module";
import { test } from "node:test";
import type { Api } from "../../../control/api/client/api-call.ts";
import type { HealthInput } from "../../../control/health/health-input.ts";
import { type ProblemCode, problemSeverity } from "../../../control/health/problem-codes.ts";
import { brickWith, furnishedInput } from "../../../control/health/testing/planted-cluster.ts";
import { plantedProblems } from "../../../control/health/testing/planted-problems.ts";
import { apiAt } from "../../../test/sim/testing/sim-api.ts";

/** Plants each problem behind the real routes, and reads what the real commands print. */

let api: Api;
let printed = "";

const standIns = {
  async ask(_options: unknown, route: "GET /v1/volumes", fields = {}) {
    // The planted cluster has no other site to call.
    const reply = await api(route, { ...fields, check: undefined } as never);
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  },
  print(_options: unknown, _value: unknown, text: () => string) {
    printed += `${text()}\n`;
  },
};
Object.assign(globalThis, { standIns });
registerHooks({
  load: (url, context, load) => {
    const loaded = load(url, context);
    if (!url.endsWith("/commands/admin.ts")) return loaded;
    return { ...loaded, source: `${loaded.source};({ ask, print } = standIns);` };
  },
});
const endisk = (await import("../command-tree.ts")).endiskCommands();

async function outputOf(line: string): Promise<string> {
  printed = "";
  await endisk.parseAsync(line.split(" "), { from: "user" });
  return printed;
}

/** The commands that show each kind of resource. */
const commands: Record<string, readonly string[]> = {
  brick: ["brick list", "brick show NAME"],
  volume: ["volume list", "volume show NAME"],
  "deleted volume": ["volume list --deleted"],
  snapshot: ["snapshot list", "snapshot show NAME"],
  "snapshot schedule": ["snapshot list --schedules"],
  "journal of": ["snapshot list --journals"],
  repository: ["repository list"],
  "backup of": ["backup list"],
  "backups of": ["backup status"],
  "backup schedule": ["backup status --schedules"],
  mirror: ["mirror status", "mirror status NAME"],
  site: ["site list"],
  project: ["project list", "project show NAME"],
  receiver: ["notify list"],
  certificate: ["certificate show"],
};

function linesFor(resource: string): { name: string; lines: readonly string[] } {
  if (resource in commands) return { name: "", lines: commands[resource]! };
  const [, kind, name] = /^(.*) (\S+)$/.exec(resource)!;
  return { name: name!, lines: commands[kind!]!.map((line) => line.replace("NAME", name!)) };
}

const resourcesOf = (code: ProblemCode) => plantedProblems[code][1].split(", ").filter(Boolean);
const show = (facts: HealthInput) => {
  api = apiAt(brickWith(facts));
};

test("no command marks a resource of a healthy cluster", async () => {
  show(furnishedInput());
  for (const line of resourcesOf("health_unknown").flatMap((it) => linesFor(it).lines)) {
    assert.doesNotMatch(await outputOf(line), /health$|warning|critical/im, line);
  }
});

// Without a leader, every command fails and says so.
for (const code of Object.keys(plantedProblems).filter(
  (it) => it !== "no_leader",
) as ProblemCode[]) {
  test(`${code} is in the status, and on each of its rows if it needs action`, async () => {
    show(plantedProblems[code][0](furnishedInput()));
    const status = await api("GET /v1/status");
    assert.ok(status.ok);
    const texts = status.value.health.problems
      .flatMap((problem) => [problem, ...problem.effects])
      .filter((problem) => problem.code === code)
      .map(({ what }) => what.toLowerCase());
    const isTold = (output: string) => {
      const unwrapped = output.replace(/\s+/g, " ").toLowerCase();
      return texts.some((text) => unwrapped.includes(text));
    };
    assert.ok(isTold(await outputOf("status")), printed);
    if (problemSeverity[code] === "info") return;
    for (const { name, lines } of resourcesOf(code).map(linesFor)) {
      for (const line of lines) {
        const output = await outputOf(line);
        assert.ok(isTold(output), `${line}:\n${output}`);
        if (!/list|^backup/.test(line)) continue;
        assert.match(output, new RegExp(`^(?:\\S+)? *${name}.* (?:WARNING|CRITICAL)$`, "m"));
      }
    }
  });
}
