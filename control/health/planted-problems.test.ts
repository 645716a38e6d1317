import assert from "node:assert/strict";
import { test } from "node:test";
import { apiAt } from "../../test/sim/testing/sim-api.ts";
import { resourceKinds, resourceOf } from "../api/admin/resource-problems.ts";
import type { Api, ReplyOf, RouteName } from "../api/client/api-call.ts";
import { routes } from "../api/http/routes.ts";
import type { ResourceProblem } from "../api/resources/fields.ts";
import type { HealthInput } from "./health-input.ts";
import { meaningOf } from "./problem-codes.ts";
import { withState } from "./testing/healthy-input.ts";
import { brickWith, furnishedInput } from "./testing/planted-cluster.ts";
import { plantedProblems } from "./testing/planted-problems.ts";

/** Plants each problem, and looks at every resource through the real routes. */

interface Shown {
  readonly label: string;
  readonly problems: readonly ResourceProblem[];
}

type Marked = { readonly problems?: ResourceProblem[] | undefined };
type ItemOf<Name extends RouteName> =
  ReplyOf<Name> extends { items: (infer Item)[] } ? Item : never;

async function get<Name extends RouteName>(api: Api, route: Name, fields = {}) {
  const reply = await api(route, ...([fields] as never));
  assert.ok(reply.ok, JSON.stringify(reply));
  return reply.value as ReplyOf<Name>;
}

function shown<Item extends Marked>(items: Item[], labelOf: (item: Item) => string): Shown[] {
  return items.map((item) => ({ label: labelOf(item), problems: item.problems ?? [] }));
}

async function resourcesAt(api: Api): Promise<Shown[]> {
  const list = async <Name extends RouteName>(
    route: Name,
    labelOf: (item: ItemOf<Name>) => string,
    fields = {},
  ) => {
    const { items } = (await get(api, route, fields)) as { items: (ItemOf<Name> & Marked)[] };
    return shown(items, labelOf);
  };
  const lists = await Promise.all([
    list("GET /v1/bricks", ({ number }) => `brick ${number}`),
    list("GET /v1/volumes", ({ name }) => `volume ${name}`),
    list("GET /v1/deleted-volumes", ({ name }) => `deleted volume ${name}`),
    list("GET /v1/snapshots", ({ name }) => `snapshot ${name}`),
    list("GET /v1/schedules", () => "snapshot schedule"),
    list("GET /v1/journals", ({ volume }) => `journal of ${volume}`),
    list("GET /v1/repositories", ({ name }) => `repository ${name}`),
    list("GET /v1/backups", ({ volume }) => `backup of ${volume}`, { repository: "offsite" }),
    list("GET /v1/backup-status", ({ volume }) => `backups of ${volume}`),
    list("GET /v1/backup-schedules", () => "backup schedule"),
    list("GET /v1/mirrors", ({ name }) => `mirror ${name}`),
    list("GET /v1/sites", ({ name }) => `site ${name}`),
    list("GET /v1/projects", ({ name }) => `project ${name}`),
    list("GET /v1/receivers", ({ name }) => `receiver ${name}`),
    get(api, "GET /v1/certificate").then((one) => shown([one], () => "certificate")),
  ]);
  return lists.flat();
}

function apiOfLab(facts: HealthInput, hasLease = true): Api {
  const caller = {
    role: "viewer",
    project: "lab",
    by: "eve",
    account: null,
    session: null,
  } as const;
  const requester = { caller, from: "10.0.0.9", cookie: { set() {}, clear() {} } };
  return apiAt(brickWith(facts, hasLease), { requester });
}

test("no resource of a healthy cluster has a problem", async () => {
  const resources = await resourcesAt(apiAt(brickWith(furnishedInput())));
  assert.deepEqual(
    resources.filter(({ problems }) => problems.length > 0),
    [],
  );
});

for (const [code, [plant, expected]] of Object.entries(plantedProblems)) {
  const hasLease = code !== "no_leader";
  test(`${code} is shown by: ${expected || "the cluster alone"}`, async () => {
    const facts = plant(furnishedInput());
    const api = apiAt(brickWith(facts, hasLease));
    const live = await get(api, "GET /v1/live");
    const told = live.overview.health.problems.flatMap((problem) => [problem, ...problem.effects]);
    assert.ok(
      told.some((problem) => problem.code === code),
      JSON.stringify(told),
    );
    const streamed = [
      ...shown(Object.values(live.bricks), ({ number }) => `brick ${number}`),
      ...shown(Object.values(live.volumes), ({ name }) => `volume ${name}`),
    ];
    // Lists need a leader.
    const resources = hasLease ? await resourcesAt(api) : streamed;
    assert.deepEqual(streamed, resources.slice(0, streamed.length));
    const marked = resources.filter(({ problems }) => problems.some((it) => it.code === code));
    assert.deepEqual(
      marked.map(({ label }) => label).sort(),
      expected.split(", ").filter(Boolean).sort(),
    );
    for (const { what } of resources.flatMap(({ problems }) => problems)) {
      assert.ok(
        told.some((problem) => problem.what === what),
        `the status lacks: ${what}`,
      );
    }
    for (const { name, condition, problems = [] } of Object.values(live.volumes)) {
      const isWarned = problems.some(({ severity }) => severity !== "info");
      assert.ok(condition === "ok" || isWarned, `${name} is ${condition} without a problem`);
    }

    const lab = apiOfLab(facts, hasLease);
    const own = await get(lab, "GET /v1/live");
    const { problems = [] } = own.volumes.disk0!;
    const isOwn = expected.includes("volume disk0");
    assert.equal(
      problems.some((problem) => problem.code === code),
      isOwn,
    );
    for (const problem of problems) assert.equal(problem.what, meaningOf(problem.code));
    if (problems.some(({ severity }) => severity !== "info")) {
      assert.notEqual(own.overview.health.state, "ok");
    }
    if (hasLease) {
      const listed = await get(lab, "GET /v1/volumes/{name}", { name: "disk0" });
      assert.deepEqual(listed.problems ?? [], problems);
    }
  });
}

test("each resource that a GET answers with carries its problems, unless none can concern it", () => {
  const unconcerned = [
    ...["Status", "Overview", "Live", "History", "Event", "Job", "Protection", "MissingBackup"],
    ...["Host", "Session", "User", "ApiToken", "Credential", "AuditEntry", "SnapshotChanges"],
  ];
  const answered = Object.entries(routes)
    .filter(([name]) => name.startsWith("GET "))
    .flatMap(([, route]) => resourceOf(route).id ?? []);
  assert.deepEqual(new Set(answered), new Set([...Object.keys(resourceKinds), ...unconcerned]));
});

test("a problem of thousands of volumes has one text, which does not change with its figures", async () => {
  const well = furnishedInput();
  const many = Array.from({ length: 2000 }, (_, at) => {
    const volume = {
      ...well.state.volumes.other!,
      name: `v${at}`,
      uuid: `${at}`.padStart(32, "f"),
    };
    return [volume.name, volume];
  });
  const large = withState(well, {
    volumes: { ...well.state.volumes, ...Object.fromEntries(many) },
  });
  const api = apiAt(brickWith(plantedProblems.copies_missing[0](large)));
  const { problems } = await get(api, "GET /v1/volumes/{name}", { name: "v7" });
  assert.equal(problems?.[0]?.what, meaningOf("copies_missing"));
});

test("lists whose problems follow from the cluster state do not wait for a frozen brick", async () => {
  const node = brickWith(furnishedInput());
  Object.assign(node.calls, { request: () => new Promise(() => {}) });
  for (const list of ["projects", "receivers", "schedules", "certificate"] as const) {
    await get(apiAt(node), `GET /v1/${list}`);
  }
});
