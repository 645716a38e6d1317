import type { Api } from "../../../control/api/client/api-call.ts";
import { change, type Verb } from "./verb.ts";

const name = "ops";
const add = (api: Api) => api("POST /v1/receivers", { name, kind: "ntfy", url: "https://ntfy/a" });

export const receiverVerbs: readonly Verb[] = [
  change("notify add", {
    ask: (_scene, api) => add(api),
    isDone: ({ receivers }) => receivers?.length === 1,
    refusedWhenDone: "exists",
  }),
  change("notify remove", {
    prepare: async (scene) => void (await scene.order(add)),
    ask: (_scene, api) => api("POST /v1/receivers/{name}/remove", { name }),
    isDone: ({ receivers }) => receivers!.length === 0,
    refusedWhenDone: "not_found",
  }),
];
