import assert from "node:assert/strict";
import { test } from "node:test";
import { type Codec, LocalMessage } from "../platform/codec.ts";
import type { Message, Platform } from "../platform/platform.ts";
import { type BrickNumber, grainBytes, MiB } from "../sizes.ts";
import { type CallReply, Calls, type Reply } from "./calls.ts";
import { messageBodyBytesMax } from "./frame.ts";
import { rawBytes } from "./message.ts";

const kind = { type: 40, level: 1 };

/** One run of a brick's process. The test delivers its messages by hand. */
class Start {
  readonly calls: Calls;
  readonly sent: { to: BrickNumber; message: Message }[] = [];
  readonly brick: BrickNumber;
  readonly boot: number;
  #receiver: (from: BrickNumber, message: Message) => void = () => {};

  constructor(brick: BrickNumber, boot: number, wallMs = 1_700_000_000_000) {
    this.brick = brick;
    this.boot = boot;
    this.calls = new Calls(
      {
        clock: { nowMs: () => 0, wallMs: () => wallMs, after: () => ({ cancel: () => {} }) },
        network: {
          send: (to: BrickNumber, message: Message) => void this.sent.push({ to, message }),
          onMessage: (receiver: (from: BrickNumber, message: Message) => void) => {
            this.#receiver = receiver;
          },
        },
        trace: () => {},
      } as unknown as Platform,
      brick,
    );
  }

  /** Delivers the last message that the other side sent. */
  take(from: Start): void {
    const { message } = from.sent.pop()!;
    this.#receiver(from.brick, { ...message, boot: from.boot });
  }

  ask(text: string): { reply: CallReply | null } {
    const asked: { reply: CallReply | null } = { reply: null };
    this.calls.call(2, kind, [Buffer.from(text)], 1000, (reply) => {
      asked.reply = reply;
    });
    return asked;
  }
}

/** A server that holds each reply until the test releases it. */
function server(): { start: Start; answers: (() => void)[] } {
  const start = new Start(2, 1);
  const answers: (() => void)[] = [];
  start.calls.serve(kind, (_from, body, reply) => {
    answers.push(() => reply([Buffer.from(`done: ${body}`)]));
  });
  return { start, answers };
}

test("the reply to a request reaches the caller's callback", () => {
  const { start, answers } = server();
  const asker = new Start(4, 1);
  const asked = asker.ask("write");
  start.take(asker);
  answers[0]!();
  asker.take(start);
  assert.ok(asked.reply?.ok && asked.reply.body.toString() === "done: write");
});

test("a request is not answered once its sender is known to have restarted", () => {
  const { start, answers } = server();
  const before = new Start(4, 1);
  before.ask("old");
  start.take(before);
  // With unlucky timing, the restarted brick reuses the same request numbers.
  const after = new Start(4, 2);
  const asked = after.ask("new");
  start.take(after);
  answers[0]!();
  assert.equal(start.sent.length, 0);
  answers[1]!();
  after.take(start);
  assert.ok(asked.reply?.ok && asked.reply.body.toString() === "done: new");
});

test("a reply to a request from before a restart is not matched to a new request", () => {
  const { start, answers } = server();
  const before = new Start(4, 1);
  for (let count = 0; count < 100; count += 1) {
    before.ask(`old ${count}`);
    start.take(before);
  }
  const after = new Start(4, 2, 1_700_000_000_001);
  const asked = Array.from({ length: 100 }, (_, count) => after.ask(`new ${count}`));
  for (const answer of answers) {
    answer();
    after.take(start);
  }
  assert.ok(asked.every(({ reply }) => reply === null));
});

const texts: Codec<{ text: string }> = {
  encode: ({ text }) => [Buffer.from(text)],
  decode: (body) => (body.length === 0 ? null : { text: body.toString() }),
};

/** A server for unencoded messages, which records what it received. */
function listener(brick: BrickNumber): { start: Start; heard: unknown[]; reply: () => Reply } {
  const start = new Start(brick, 1);
  const heard: unknown[] = [];
  let answer: Reply | null = null;
  start.calls.serveData(kind, (_from, received, reply) => {
    heard.push(received.read(texts), received.body.toString());
    answer = reply;
  });
  return { start, heard, reply: () => answer! };
}

test("a brick's message to itself is passed by reference; one to another brick is encoded", () => {
  for (const brick of [2, 4]) {
    const { start, heard, reply } = listener(brick);
    const asker = brick === 2 ? start : new Start(2, 1);
    const said = { text: "write" };
    const answered = { text: "done" };
    let answer: { text: string } | null = null;
    asker.calls.call(brick, kind, new LocalMessage(texts, said), 1000, (received) => {
      answer = received.ok ? received.read(texts) : null;
    });
    start.take(asker);
    assert.deepEqual(heard, [said, "write"]);
    assert.equal(heard[0] === said, brick === 2);
    reply()(new LocalMessage(texts, answered));
    asker.take(start);
    assert.deepEqual(answer, answered);
    assert.equal(answer === answered, brick === 2);
  }
});

test("a brick's message to itself is encoded if the receiver uses a different codec", () => {
  const { start } = listener(2);
  const lengths: Codec<number> = { encode: () => [], decode: (body) => body.length };
  let length: number | null = null;
  start.calls.serveData({ ...kind, type: 41 }, (_from, received) => {
    length = received.read(lengths);
  });
  start.calls.call(
    2,
    { ...kind, type: 41 },
    new LocalMessage(texts, { text: "write" }),
    1000,
    () => {},
  );
  start.take(start);
  assert.equal(length, 5);
});

test("a reply that no frame can hold is dropped", () => {
  for (const bytes of [messageBodyBytesMax, messageBodyBytesMax + 1]) {
    const [client, serving] = [new Start(1, 1), new Start(2, 1)];
    const row = { ...kind, request: rawBytes, reply: rawBytes };
    serving.calls.handle(row, (_request, reply) => reply(Buffer.alloc(bytes)));
    client.ask("all");
    serving.take(client);
    assert.equal(serving.sent.length, bytes === messageBodyBytesMax ? 1 : 0);
  }
});

test("only long messages with chunks are bulk messages, from feature level 2 on", () => {
  const { calls, sent } = new Start(1, 1);
  const tell = (bytes: number, sealedParts?: number) => {
    calls.tell(2, kind, [Buffer.alloc(8), Buffer.alloc(bytes)], undefined, sealedParts);
    return sent.pop()!.message.isBulk === true;
  };
  assert.equal(tell(MiB, 1), false);
  calls.level = 2;
  assert.deepEqual([tell(MiB, 1), tell(grainBytes, 1), tell(MiB)], [true, false, false]);
});
