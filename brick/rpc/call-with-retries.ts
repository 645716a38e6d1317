import { backoffMs } from "../platform/pause.ts";
import type { Platform, TimerHandle } from "../platform/platform.ts";
import type { BrickNumber } from "../sizes.ts";
import type { CallReply, Calls } from "./calls.ts";
import type { MessageKind } from "./message.ts";

/** The first retry follows after this time; the delay doubles each time. */
const retryMsFirst = 1000;
const retryMsMax = 8000;

export interface Request {
  readonly to: BrickNumber;
  readonly type: MessageKind;
  readonly body: readonly Buffer[];
  readonly timeoutMs: number;
  readonly onRetry?: () => void;
}

/**
 * Resends a request until it is answered or times out, since messages may be lost silently. `done`
 * gets the first answer and the number of sends. Use it only for idempotent requests, or those
 * whose server detects duplicates. `stop` cancels it.
 */
export function callWithRetries(
  platform: Platform,
  calls: Calls,
  { to, type, body, timeoutMs, onRetry }: Request,
  done: (reply: CallReply, sendings: number) => void,
): { stop(): void } {
  const deadlineMs = platform.clock.nowMs() + timeoutMs;
  let attempts = 0;
  let timer: TimerHandle | null = null;
  let sendings = 0;
  let ended = false;
  const stop = () => {
    ended = true;
    timer?.cancel();
  };
  const finish = (reply: CallReply) => {
    if (ended) return;
    stop();
    done(reply, sendings);
  };
  const send = () => {
    const leftMs = deadlineMs - platform.clock.nowMs();
    if (leftMs <= 0) {
      finish({ ok: false, fault: { code: "timeout" } });
      return;
    }
    sendings += 1;
    if (sendings > 1) {
      platform.trace("call.retry", { brick: to });
      onRetry?.();
    }
    calls.call(to, type, body, leftMs, (reply) => {
      // "busy" is not final: the next retry is already scheduled.
      if (reply.ok || reply.fault.code === "timeout") finish(reply);
    });
    const pauseMs = backoffMs(++attempts, retryMsFirst, retryMsMax);
    timer = platform.clock.after(Math.min(pauseMs, leftMs), send);
  };
  send();
  return { stop };
}
