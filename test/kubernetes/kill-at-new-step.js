import { subscribe } from "node:diagnostics_channel";
import fs from "node:fs";
import { flushCompileCache, syncBuiltinESMExports } from "node:module";

/**
 * Node.js loads this before a brick. It kills the brick right after each step that no earlier start
 * has taken: a change of its small files, or a request whose answer is then lost. So a brick that
 * is started again and again is interrupted once at every step on its way.
 */

const stepsPath = `${import.meta.dirname}/taken`;
const taken = fs.readFileSync(stepsPath, { encoding: "utf8", flag: "a+" }).split("\n");

/** @param {string} step */
function killIfNew(step) {
  if (taken.includes(step)) return;
  fs.appendFileSync(stepsPath, `${step}\n`);
  flushCompileCache();
  process.kill(process.pid, "SIGKILL");
}

const smallFiles = /\/(?:joining|cluster\.secret|brick\.json|bricks\/[^/]+)(?:\.new)?$/;
/** The test without Kubernetes covers the steps before each rename. */
const calls = /** @type {const} */ (["renameSync", "openSync", "writeFileSync"]);
for (const name of process.env.KUBERNETES_SERVICE_HOST ? calls.slice(0, 1) : calls) {
  const original = fs[name];
  /** @param {unknown[]} args */
  const watched = (...args) => {
    const result = Reflect.apply(original, fs, args);
    const isRead = name === "openSync" && !String(args[1]).startsWith("w");
    // Each attempt to create a cluster has another id, and so another key folder.
    const path = String(args[0]).replace(/\/keys\/[^/]+/, "/keys");
    if (!isRead && smallFiles.test(path)) killIfNew(`${name} ${path}`);
    return result;
  };
  Object.assign(fs, { [name]: watched });
}
syncBuiltinESMExports();

subscribe("http.client.response.finish", (message) => {
  const { request } = /** @type {{ request: import("node:http").ClientRequest }} */ (message);
  // The size tells apart the different changes of one Secret.
  const size = request.method === "PATCH" ? (request.socket?.bytesWritten ?? 0) >> 6 : "";
  if (request.method !== "GET") killIfNew(`${request.method} ${request.path} ${size}`);
});
