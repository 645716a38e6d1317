import { ClusterSecrets } from "../cluster-secrets.ts";

/** A brick's cluster secrets without files. */
export function memorySecrets(secret: Buffer = Buffer.alloc(32, 7)): ClusterSecrets {
  return new ClusterSecrets({ secret, nextSecret: null }, async () => {});
}
