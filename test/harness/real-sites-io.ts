import { join } from "node:path";
import { LinkProxy } from "./link-proxy-io.ts";
import { RealCluster, type RealClusterOptions } from "./real-cluster-io.ts";

/** The proxy listens here, at the same port numbers as the bricks. */
const proxyHost = "127.0.0.2";

export interface RealSitesOptions extends RealClusterOptions {
  readonly bricks: number;
  /** One way. */
  readonly delayMs: number;
  /** For UDP packets. */
  readonly lossChance: number;
  /** Overrides the options for the second site. */
  readonly oslo?: RealClusterOptions;
}

/** Two real clusters, which reach each other only through a proxy that acts as a long link. */
export class RealSites {
  readonly bern: RealCluster;
  readonly oslo: RealCluster;
  readonly link: LinkProxy;
  /** The numbers of the bricks at each site. */
  readonly bricks: readonly number[];

  constructor(options: RealSitesOptions) {
    this.bern = new RealCluster({ ...options, siteHost: proxyHost });
    // Oslo gets only a volume of its own, so that it has no name in common with Bern.
    this.oslo = new RealCluster({
      ...options,
      siteHost: proxyHost,
      volumes: ["local:1MiB"],
      ...options.oslo,
    });
    this.link = new LinkProxy(options);
    this.bricks = Array.from({ length: options.bricks }, (_, at) => at + 1);
  }

  async start(): Promise<void> {
    await Promise.all([this.bern.start(), this.oslo.start()]);
    for (const cluster of [this.bern, this.oslo]) {
      for (const listen of this.bricks.map((number) => cluster.siteListen(number))) {
        await this.link.forward(listen.replace("127.0.0.1", proxyHost), listen);
      }
    }
  }

  /** Pairs the sites as an operator does. They call each other "bern" and "oslo". */
  async pair(): Promise<void> {
    const file = join(this.oslo.folder, "oslo.token");
    await this.oslo.endisk("site", "token", "--out", file, "--name", "bern");
    await this.bern.endisk("site", "add", "oslo", "--token-file", file);
  }

  async dispose(): Promise<void> {
    await Promise.all([this.bern.dispose(), this.oslo.dispose()]);
    this.link.close();
  }
}
