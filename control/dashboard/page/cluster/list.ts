import { useEffect, useRef, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { FieldsOf, InputOf, ReplyOf, RouteName } from "../../../api/client/api-call.ts";
import { api } from "./api.ts";

type ItemOf<Name extends RouteName> =
  ReplyOf<Name> extends { items: (infer Item)[] } ? Item : never;
type ListRoute = {
  [Name in RouteName & `GET ${string}`]: [ItemOf<Name>] extends [never] ? never : Name;
}[RouteName & `GET ${string}`];

/** Fetches a list that GET /v1/live does not include, and refetches it when `version` changes. */
export function useList<Name extends ListRoute>(
  route: Name,
  fields: InputOf<Name>,
  version: unknown,
): AdminReply<ItemOf<Name>[]> | null {
  const [list, setList] = useState<AdminReply<ItemOf<Name>[]> | null>(null);
  const newest = useRef(0);
  useEffect(() => {
    const turn = ++newest.current;
    api(route, ...([fields] as FieldsOf<Name>)).then((reply) => {
      // Ignore replies to outdated requests. If a refetch fails, keep showing the old list.
      if (turn !== newest.current) return;
      if (reply.ok) setList({ ok: true, value: (reply.value as { items: ItemOf<Name>[] }).items });
      else setList((old) => (old?.ok ? old : reply));
    });
  }, [route, JSON.stringify(fields), version]);
  return list;
}
