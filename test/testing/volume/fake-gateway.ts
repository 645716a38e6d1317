import type { Origin } from "../../../brick/volume/gateway/operation.ts";
import {
  type VolumeCommand,
  VolumeCommands,
  type VolumeResult,
} from "../../../brick/volume/volume-command.ts";

/** A test fixture: a gateway without limits, which hands each command to a function. */
export class FakeGateway extends VolumeCommands<Origin> {
  readonly attached = { throttle: { appliesTo: () => false } };
  readonly runNow: (command: VolumeCommand, origin: Origin) => Promise<VolumeResult>;

  constructor(run: FakeGateway["runNow"]) {
    super();
    this.runNow = run;
  }

  run(command: VolumeCommand, origin: Origin = {}): Promise<VolumeResult> {
    return this.runNow(command, origin);
  }
}
