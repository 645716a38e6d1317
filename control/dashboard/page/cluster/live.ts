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

export function useLive(onRefused: () => void): LiveView {
  const [view, setView] = useState<LiveView>({ live: null, isFresh: true });
  useEffect(() => watch(setView, onRefused), []);
  return view;
}

type SetView = (change: (view: LiveView) => LiveView) => void;

/** Follows the stream, and reconnects when it breaks. Returns a function that stops it. */
function watch(setView: SetView, onRefused: () => void): () => void {
  let source: AbortController;
  let timer = 0;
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
      isFirst = false;
      setView(({ live }) => ({
        live: (base ? patch : mergePatch(live, patch)) as Live,
        isFresh: true,
      }));
    };
    void readEvents(signal, onData, onRefused)
      .catch(() => {})
      .then(() => signal.aborted || reconnect());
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
