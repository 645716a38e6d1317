import { useEffect, useState } from "preact/hooks";
import type { Live } from "../../../api/resources/cluster-resources.ts";
import { mergePatch } from "./merge-patch.ts";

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
  let source: EventSource;
  let timer = 0;
  const lose = () => setView((view) => (view.isFresh ? { ...view, isFresh: false } : view));
  const connect = () => {
    let isFirst = true;
    source = new EventSource("/v1/live");
    const awaitData = () => {
      clearTimeout(timer);
      timer = window.setTimeout(reconnect, silentMsMax);
    };
    awaitData();
    source.onmessage = ({ data }: MessageEvent<string>) => {
      awaitData();
      const patch: unknown = JSON.parse(data);
      const base = isFirst;
      isFirst = false;
      setView(({ live }) => ({
        live: (base ? patch : mergePatch(live, patch)) as Live,
        isFresh: true,
      }));
    };
    source.onerror = () => {
      // CLOSED means that the reply was not a stream: the session may have expired.
      if (source.readyState === EventSource.CLOSED) onRefused();
      reconnect();
    };
  };
  const reconnect = () => {
    source.close();
    lose();
    clearTimeout(timer);
    timer = window.setTimeout(connect, retryMs);
  };
  const end = () => {
    clearTimeout(timer);
    source.close();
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
