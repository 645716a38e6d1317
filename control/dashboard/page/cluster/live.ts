import { useEffect, useState } from "preact/hooks";
import type { Live } from "../../../api/resources/cluster-resources.ts";
import { mergePatch } from "./merge-patch.ts";
import { root } from "./root.ts";
import { sessionHeaders } from "./session-key.ts";

/** The current state of the cluster, kept up to date by the stream GET /v1/live. */
export interface LiveView {
  /** Null until the first event has arrived. */
  readonly live: Live | null;
  /** False while the brick that serves the page does not answer. */
  readonly isFresh: boolean;
}

/** The stream sends an event every 2 seconds, so this much silence means that it is broken. */
const silentMsMax = 7_000;
const retryMs = 2_000;

/** `onDoubt` is called when the stream is refused or begins anew: the session may have changed. */
export function useLive(onDoubt: () => void): LiveView {
  const [view, setView] = useState<LiveView>({ live: null, isFresh: true });
  useEffect(() => watch(setView, onDoubt), []);
  return view;
}

type SetView = (change: (view: LiveView) => LiveView) => void;

/** Follows the stream, and reconnects when it breaks. Returns a function that stops it. */
function watch(setView: SetView, onDoubt: () => void): () => void {
  let source: AbortController;
  let timer = 0;
  let hasBegun = false;
  const lose = () => setView((view) => (view.isFresh ? { ...view, isFresh: false } : view));
  const connect = () => {
    let isFirst = true;
    source = new AbortController();
    const { signal } = source;
    const awaitData = () => {
      clearTimeout(timer);
      timer = window.setTimeout(reconnect, silentMsMax);
    };
    awaitData();
    const onData = (data: string) => {
      awaitData();
      const patch: unknown = JSON.parse(data);
      const base = isFirst;
      if (isFirst && hasBegun) onDoubt();
      [isFirst, hasBegun] = [false, true];
      setView((view) => {
        const live = (base ? patch : mergePatch(view.live, patch)) as Live;
        // Users choose these keys, and "constructor" must not find an inherited member.
        Object.setPrototypeOf(live.volumes, null);
        return { live, isFresh: true };
      });
    };
    const retry = () => signal.aborted || reconnect();
    // A brick ends a working stream when its user's session or role changes. That is no outage.
    void readEvents(signal, onData, onDoubt).then(() => (isFirst ? retry() : connect()), retry);
  };
  const reconnect = () => {
    source.abort();
    lose();
    clearTimeout(timer);
    timer = window.setTimeout(connect, retryMs);
  };
  const end = () => {
    clearTimeout(timer);
    source.abort();
  };
  // Disconnect while the page is in the back/forward cache, and reconnect when it is shown again,
  // because browsers allow only six connections to a server.
  const onShow = ({ persisted }: PageTransitionEvent) => {
    if (persisted) connect();
  };
  window.addEventListener("pagehide", end);
  window.addEventListener("pageshow", onShow);
  connect();
  return () => {
    window.removeEventListener("pagehide", end);
    window.removeEventListener("pageshow", onShow);
    end();
  };
}

/** Reads the stream until it ends. An EventSource would do that, but it cannot send headers. */
async function readEvents(
  signal: AbortSignal,
  onData: (data: string) => void,
  onRefused: () => void,
): Promise<void> {
  const reply = await fetch(`${root}/v1/live`, {
    headers: sessionHeaders(),
    signal,
    cache: "no-store",
  });
  // The session may have expired.
  if (!reply.ok) return onRefused();
  const reader = reply.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const events = (rest + part.value).split("\n\n");
    rest = events.pop()!;
    for (const event of events) onData(event.slice("data: ".length));
  }
}
