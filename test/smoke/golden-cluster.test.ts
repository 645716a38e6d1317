import { checkGoldenCluster } from "../formats/golden-cluster-checks.ts";
import { firstRelease } from "../formats/golden-folders.ts";

/** `npm test` has time for one golden cluster. The gate's tier `real` opens the later ones. */

checkGoldenCluster(firstRelease);
