import { ChangeWaits } from "../platform/change-waits.ts";
import type { Clock } from "../platform/platform.ts";
import type { SiteConnection } from "../platform/site-network.ts";
import { printable } from "../printable.ts";
import { SnapshotFault } from "../volume/snapshot/snapshot-fault.ts";

/** The types of a session's messages. Those from `streamTypeMin` on belong to the link. */
export const sessionMessage = {
  greeting: 1,
  look: 2,
  hash: 3,
  reply: 4,
  goodbye: 5,
  skip: 6,
} as const;
const streamTypeMin = 100;
/** The most requests that may wait for their replies. */
export const requestsMax = 8;
/** A session ends when the other site has kept it waiting this long, without any progress. */
export const stallMsMax = 120_000;
const reasonCharactersMax = 400;

/** Ends a session or a step of it. The message is for operators, and the step is tried again. */
export class MirrorFault extends Error {}

/** The message of a fault that can happen. Any other error is a bug, and is thrown again. */
export function faultText(error: unknown): string {
  if (error instanceof MirrorFault || error instanceof SnapshotFault) return error.message;
  throw error;
}

/**
 * One connection between the bricks that serve a mirror. The caller asks, the other end replies in
 * order, and the stream runs beside that. A broken session is never resumed. So a wait rejects
 * with a `MirrorFault` once the session has ended, unless its condition holds already.
 */
export class MirrorSession {
  /** Why the session has ended, or null. */
  endReason: string | null = null;
  /** Takes the messages of the link. */
  onStreamMessage = (_type: number, _body: Buffer): void =>
    this.end("a stream has begun too early");
  /** Answers the other end's requests. It may reject with a `MirrorFault`. */
  onRequest = (_type: number, _body: Buffer): Promise<Buffer> =>
    Promise.reject(new MirrorFault("a request has come out of turn"));
  readonly #connection: SiteConnection;
  readonly #clock: Clock;
  readonly #changes: ChangeWaits;
  readonly #asked: { reply: Buffer | null }[] = [];
  readonly #endActions: (() => void)[] = [];
  #answering = Promise.resolve();
  #unansweredCount = 0;

  constructor(connection: SiteConnection, clock: Clock) {
    this.#connection = connection;
    this.#clock = clock;
    this.#changes = new ChangeWaits(clock);
  }

  /** Begins to take messages. Set `onRequest` first. */
  open(): this {
    this.#connection.handle({
      message: (type, body) => this.#take(type, body),
      closed: (why) => this.#finish(`the connection to the other site has ended: ${why}`),
    });
    return this;
  }

  readonly send = (type: number, body: readonly Buffer[]): void =>
    this.#connection.send(type, body);

  /** Sends a request now. The returned function waits for its reply. */
  ask(type: number, body: Buffer): () => Promise<Buffer> {
    const request: { reply: Buffer | null } = { reply: null };
    this.#asked.push(request);
    this.send(type, [body]);
    return async () => {
      const deadlineMs = this.#clock.nowMs() + stallMsMax;
      await this.until(() => request.reply !== null || this.#clock.nowMs() >= deadlineMs);
      if (request.reply === null) throw new MirrorFault("the other site does not reply");
      return request.reply;
    };
  }

  /** Waits for a condition that holds after some `changed`, or by the passing of time. */
  async until(isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      this.check();
      await this.#changes.next(250);
    }
  }

  changed(): void {
    this.#changes.changed();
  }

  check(): void {
    if (this.endReason !== null) throw new MirrorFault(this.endReason);
  }

  whenEnded(action: () => void): void {
    if (this.endReason === null) this.#endActions.push(action);
    else action();
  }

  /** Ends the session, and tells the other site why. An empty reason says that all is well. */
  end(why: string): void {
    if (this.endReason === null) this.send(sessionMessage.goodbye, [Buffer.from(why)]);
    this.#finish(why);
  }

  #finish(why: string): void {
    if (this.endReason !== null) return;
    this.endReason = why;
    this.#connection.close();
    for (const action of this.#endActions.splice(0)) action();
    this.changed();
  }

  #take(type: number, body: Buffer): void {
    if (type >= streamTypeMin) this.onStreamMessage(type, body);
    else if (type === sessionMessage.goodbye) {
      const why = printable(body.toString("utf8", 0, reasonCharactersMax));
      this.#finish(why && `the other site says: ${why}`);
    } else if (type === sessionMessage.reply) {
      const request = this.#asked.shift();
      if (request === undefined) this.end("a reply has come without a request");
      else request.reply = body;
      this.changed();
    } else if (this.#unansweredCount >= requestsMax) this.end("too many requests have come");
    else {
      this.#unansweredCount += 1;
      this.#answering = this.#answering.then(() => this.#answer(type, body));
    }
  }

  async #answer(type: number, body: Buffer): Promise<void> {
    try {
      this.check();
      this.send(sessionMessage.reply, [await this.onRequest(type, body)]);
      this.#unansweredCount -= 1;
    } catch (error) {
      this.end(faultText(error));
    }
  }
}
