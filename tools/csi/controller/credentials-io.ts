import { join } from "node:path";
import { z } from "zod";
import { type TokenCredentials, tokenClient } from "../../../control/api/client/token-client-io.ts";
import { address } from "../../../control/state/values.ts";
import { apiPortDefault, withDefaultPort } from "../../endisk/command-line/options.ts";
import { textAt } from "../../linux/optional-files-io.ts";
import { CsiError } from "../csi-error.ts";
import { type Cluster, clusterOver } from "./cluster.ts";

/**
 * The controller's credentials are the files of a Kubernetes Secret. It may be filled after the
 * controller has started, and changed at any time, so each call reads the files anew.
 */

export const addressList = z
  .string()
  .transform((text) => text.split(",").map((part) => withDefaultPort(part.trim(), apiPortDefault)))
  .pipe(z.array(address));

/** `addresses` replaces the file `api`. The function rejects while a file is missing or wrong. */
export function clusterAt(folder: string, addresses: string[] | null): () => Promise<Cluster> {
  let known: { key: string; cluster: Promise<Cluster> } | undefined;
  return async () => {
    const credentials = credentialsIn(folder, addresses);
    const key = JSON.stringify(credentials);
    if (known?.key !== key) known = { key, cluster: connect(credentials, folder) };
    return known.cluster.catch((error) => {
      known = undefined;
      throw error;
    });
  };
}

function credentialsIn(folder: string, given: string[] | null): TokenCredentials {
  const read = (name: string) => {
    const text = textAt(join(folder, name));
    if (text !== "") return text;
    const advice = "the bricks have not formed a cluster yet, or the Secret lacks that key";
    throw new CsiError("UNAVAILABLE", `${join(folder, name)} is missing or empty: ${advice}`);
  };
  const token = read("token");
  if (!/^[\x21-\x7e]+$/.test(token)) throw wrongFile(folder, "token", "one API token");
  const addresses = given ?? addressList.safeParse(read("api")).data;
  if (addresses === undefined) throw wrongFile(folder, "api", "HOST:PORT, with commas between");
  return { addresses, token, certificates: read("ca.crt") };
}

async function connect(credentials: TokenCredentials, folder: string): Promise<Cluster> {
  try {
    return clusterOver(tokenClient(credentials));
  } catch {
    throw wrongFile(folder, "ca.crt", "what `endisk certificate show --pem` prints");
  }
}

function wrongFile(folder: string, name: string, right: string): CsiError {
  return new CsiError("FAILED_PRECONDITION", `${join(folder, name)} must contain ${right}`);
}
