import assert from "node:assert/strict";
import type { Api, FieldsOf, RouteName } from "../../../control/api/client/api-call.ts";
import type { SimWorld } from "../platform/sim-platform.ts";

const replyMsMax = 600_000;

/** A caller of the API. All its verbs but `send` run the simulation until the reply has come. */
export function simClient({ world }: { readonly world: SimWorld }, connect: () => Api) {
  const send: Api = (route, ...fields) => connect()(route, ...fields);
  const ask: Api = (route, ...fields) => world.complete(send(route, ...fields), replyMsMax);
  /** The call must succeed. */
  const api = async <Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) => {
    const reply = await ask(route, ...fields);
    if (!reply.ok) assert.fail(`${route}: ${reply.fault.code}: ${reply.fault.message}`);
    return reply.value;
  };
  /** The call must be refused. Returns "CODE: MESSAGE". */
  const refusal = async <Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) => {
    const reply = await ask(route, ...fields);
    assert.ok(!reply.ok, `${route} accepted ${JSON.stringify(fields)}`);
    return `${reply.fault.code}: ${reply.fault.message}`;
  };
  return { send, ask, api, refusal };
}
