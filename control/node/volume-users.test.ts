import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { usersText } from "./volume-users.ts";

const state = { volumes: { db: { uuid: "1", name: "db" } } } as unknown as ClusterState;
const connected = (host: string) => ({ uuid: "1", port: `${host},i,0x00023d000001` });
const away = (host: string) => ({ ...connected(host), awaySinceMs: 1000 });

test("a host is named either with its open sessions or as away", () => {
  assert.equal(usersText(state, [connected("a"), away("a")]), "it is used by a (1 session)");
  assert.match(usersText(state, [away("a")]), /^it is used by a, which has been away since 1970/);
  assert.match(
    usersText(state, [away("b"), connected("a"), away("c")]),
    /^it is used by a \(1 session\), and by b, c, which have been away .*forget-host db HOST`/,
  );
});
