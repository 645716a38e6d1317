import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { FieldsOf, InputOf, ReplyOf, RouteName } from "../../../api/client/api-call.ts";
import type { Live } from "../../../api/resources/cluster-resources.ts";
import { api } from "./api.ts";
import { noteLoad } from "./load-faults.ts";

type ItemOf<Name extends RouteName> =
  ReplyOf<Name> extends { items: (infer Item)[] } ? Item : never;
type ListRoute = {
  [Name in RouteName & `GET ${string}`]: [ItemOf<Name>] extends [never] ? never : Name;
}[RouteName & `GET ${string}`];

const retryMs = 5_000;
/** These are answers, which a retry would not change. */
const finalCodes: readonly string[] = ["forbidden", "sign_in", "not_found", "invalid"];

/** Like `useReply`, for the items of a list. */
export function useList<Name extends ListRoute>(
  route: Name,
  fields: InputOf<Name>,
  version: unknown,
): AdminReply<ItemOf<Name>[]> | null {
  const reply = useReply(route, fields, version) as AdminReply<{ items: ItemOf<Name>[] }> | null;
  return useMemo(() => (reply?.ok ? { ok: true, value: reply.value.items } : reply), [reply]);
}

/**
 * Fetches what GET /v1/live does not include, and refetches it when `version` changes. A
 * load that fails is retried, and the frame says meanwhile that a part of the page is unknown.
 */
export function useReply<Name extends RouteName & `GET ${string}`>(
  route: Name,
  fields: InputOf<Name>,
  version: unknown,
): AdminReply<ReplyOf<Name>> | null {
  const [list, setList] = useState<AdminReply<ReplyOf<Name>> | null>(null);
  const [retries, setRetries] = useState(0);
  /** The numbers of the last request, and of the newest one whose reply counts. */
  const turns = useRef({ asked: 0, answered: 0 }).current;
  useEffect(() => {
    const turn = ++turns.asked;
    let timer = 0;
    void api(route, ...([fields] as FieldsOf<Name>)).then((reply) => {
      // While a brick is frozen, every reply may come after the next request. It still counts.
      if (turn < turns.answered) return;
      turns.answered = turn;
      const fault = reply.ok || finalCodes.includes(reply.fault.code) ? null : reply.fault;
      noteLoad(turns, fault);
      if (fault !== null && turn === turns.asked)
        timer = window.setTimeout(() => setRetries(turn), retryMs);
      // The old list stays, because a dialog that depends on it may be open.
      setList((old) => (old?.ok && !reply.ok ? old : reply));
    });
    return () => clearTimeout(timer);
  }, [route, JSON.stringify(fields), version, retries]);
  useEffect(
    () => () => {
      turns.answered = ++turns.asked;
      noteLoad(turns, null);
    },
    [],
  );
  return list;
}

/** A `version` that changes with each event, and whenever a problem begins or ends. */
export function versionOf({ overview: { events, health } }: Live): string {
  const codes = health.problems.flatMap((it) => [it, ...it.effects]).map(({ code }) => code);
  return `${events[0]?.sequence} ${codes.join()}`;
}
