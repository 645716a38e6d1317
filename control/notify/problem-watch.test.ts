import assert from "node:assert/strict";
import { test } from "node:test";
import type { Announcement } from "../../brick/cluster/records/receivers.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import { timeOf } from "../api/resources/fields.ts";
import { messageOf, webRequests } from "./message.ts";
import { announcedPerCodeMax, observe, type Watch } from "./problem-watch.ts";

function problem(code: string, more: Partial<Problem> = {}): Problem {
  const texts = { what: code, doing: "waits", advice: "mend it" };
  return { code, severity: "warning", subject: "cluster", effects: [], ...texts, ...more };
}

/** A problem that is present from one second until before another. */
type Spell = readonly [Problem, from: number, until: number];

interface Circumstances {
  /** The seconds at which another brick becomes the leader. */
  readonly elections?: readonly number[];
  readonly isSilent?: (second: number) => boolean;
  readonly isRefused?: (second: number) => boolean;
}

/** Looks every 10 s for 20 minutes, and lists the messages as "SECOND +began -resolved". */
function messagesFor(spells: readonly Spell[], circumstances: Circumstances = {}): string[] {
  const { elections = [], isSilent, isRefused } = circumstances;
  const messages: string[] = [];
  let watch: Watch | null = null;
  let announced: readonly Announcement[] = [];
  for (let second = 0; second <= 1200; second += 10) {
    if (elections.includes(second)) watch = null;
    const present = spells.filter(([, from, until]) => from <= second && second < until);
    const step = observe(
      watch,
      { afterMs: 120_000, announced },
      {
        ...{ nowMs: 1000 * second, wallMs: 1000 * second },
        problems: present.map(([shown]) => shown),
        silent: new Set(isSilent?.(second) ? ["brick 2"] : []),
      },
    );
    watch = step.watch;
    if (step.news === null || isRefused?.(second)) continue;
    const { began, resolved } = step.news;
    const changes = [...began.map((of) => `+${of.what}`), ...resolved.map((of) => `-${of.what}`)];
    messages.push([second, ...changes].join(" "));
    announced = step.news.announced;
  }
  return messages;
}

const [down, short] = [problem("down"), problem("short")];
const forever = 9999;

test("a problem is announced once after two minutes, and once when it has ended", () => {
  assert.deepEqual(messagesFor([[down, 10, 600]]), ["130 +down", "620 -down"]);
});

test("short problems and notes cause no message", () => {
  const note = problem("note", { severity: "info" });
  assert.deepEqual(
    messagesFor([
      [down, 10, 130],
      [down, 200, 320],
      [note, 0, forever],
    ]),
    [],
  );
});

test("a problem that flaps is announced once", () => {
  const spells = Array.from({ length: 20 }, (_, at): Spell => [down, 30 * at, 30 * at + 20]);
  assert.deepEqual(messagesFor(spells), ["120 +down", "610 -down"]);
});

test("problems that begin and end close together share their messages", () => {
  const spells: Spell[] = [
    [down, 10, 600],
    [short, 60, 620],
    [problem("blip"), 120, 140],
  ];
  assert.deepEqual(messagesFor(spells), ["130 +down +short", "640 -down -short"]);
});

test("an end waits for the problem that follows it", () => {
  assert.deepEqual(
    messagesFor([
      [down, 0, 300],
      [short, 300, 380],
    ]),
    ["120 +down", "380 -down"],
  );
  const lasting = messagesFor([
    [down, 0, 300],
    [short, 300, forever],
  ]);
  assert.deepEqual(lasting, ["120 +down", "420 +short -down"]);
});

test("an end does not wait for ever while short problems come and go", () => {
  const spells = Array.from(
    { length: 30 },
    (_, at): Spell => [problem(`p${at}`), 40 * at, 40 * at + 40],
  );
  assert.deepEqual(messagesFor([[down, 0, 300], ...spells]).slice(1), ["440 -down"]);
});

test("a warning that becomes critical is announced again, but not when it eases", () => {
  const worse = problem("down", { severity: "critical" });
  const spells: Spell[] = [
    [down, 0, 300],
    [worse, 300, 600],
    [down, 600, 900],
  ];
  assert.deepEqual(messagesFor(spells), ["120 +down", "420 +down", "920 -down"]);
});

test("a problem is not resolved while it is the effect of another", () => {
  const cause = problem("down", { effects: [{ code: "short", what: "short" }] });
  const messages = messagesFor([
    [short, 0, 300],
    [cause, 300, 600],
  ]);
  assert.deepEqual(messages, ["120 +short", "420 +down", "620 -short -down"]);
});

test("a brick's problem is not resolved while the brick gives no report", () => {
  const disk = problem("disk", { subject: "brick 2" });
  const isSilent = (second: number) => second >= 300 && second < 900;
  assert.deepEqual(messagesFor([[disk, 0, 300]], { isSilent }), ["120 +disk", "920 -disk"]);
});

test("a new leader repeats nothing, and sends what its predecessor did not", () => {
  const dated = problem("down", { since: timeOf(10_000) });
  const elections = [80, 200, 610];
  assert.deepEqual(messagesFor([[dated, 10, 600]], { elections }), ["130 +down", "640 -down"]);
});

test("a new leader does not announce an old problem that it sees only briefly", () => {
  const dated = problem("down", { since: timeOf(0) });
  assert.deepEqual(messagesFor([[dated, 500, 520]], { elections: [500] }), []);
});

test("a message that was not delivered is offered again", () => {
  const isRefused = (second: number) => second < 200 || (second > 300 && second < 900);
  assert.deepEqual(messagesFor([[down, 0, 400]], { isRefused }), ["200 +down", "900 -down"]);
});

test("hundreds of problems of one kind make one short message, and hide no other kind", () => {
  const many = Array.from({ length: 200 }, (_, at): Spell => {
    return [problem("old", { subject: `volume v${at}` }), 0, forever];
  });
  const first = `120${" +old".repeat(announcedPerCodeMax)}`;
  assert.deepEqual(messagesFor([...many, [down, 300, forever]]), [first, "420 +down"]);
});

test("text from outside forges no line, header or mention, and chats get a bounded text", () => {
  const began = [problem("x", { what: "é <!channel>\r\nBcc: eve", advice: "y".repeat(9000) })];
  const origin = { id: "1", cluster: "c".repeat(32), brick: 1, wallMs: 0 };
  const message = messageOf(origin, { began, resolved: [], announced: [] });
  assert.doesNotMatch(message.text, /^Bcc/m);
  assert.doesNotMatch(webRequests.slack(message).body, /</);
  const { headers, body } = webRequests.ntfy(message);
  assert.equal(headers.title, "END cccccccc warning: ? <!channel>??Bcc: eve");
  assert.ok(Buffer.byteLength(body) < 4096);
});

test("a message of many problems fits each chat's limit, and names as many as fit", () => {
  const origin = { id: "1", cluster: "c".repeat(32), brick: 1, wallMs: 0 };
  const textsOf = (count: number, what: string) => {
    const began = Array.from({ length: count }, (_, at) =>
      problem("x", { what: `number ${at} ${what}`, advice: "y".repeat(300) }),
    );
    const message = messageOf(origin, { began, resolved: [], announced: [] });
    const slack: string = JSON.parse(webRequests.slack(message).body).text;
    return { slack, ntfy: webRequests.ntfy(message).body };
  };
  assert.match(textsOf(7, "is down").slack, /number 6 is down\n`endisk status` shows the rest\.$/);
  for (const count of [1, 7, 500]) {
    for (const what of ["is down", "&".repeat(900), "\u{1f4a5}".repeat(900)]) {
      const { slack, ntfy } = textsOf(count, what);
      assert.ok(slack.length <= 2000, `Discord would refuse ${slack.length} characters`);
      assert.ok(Buffer.byteLength(ntfy) < 4096);
    }
  }
  assert.match(textsOf(500, "is down").ntfy, /\nAnd \d+ more\.\n/);
});
