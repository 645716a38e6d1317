import type { DeviceClass } from "../brick-reports.ts";

/** A volume's preferred device class (placement/device-classes.ts). It needs feature level 2. */
export interface ClassPreference {
  readonly deviceClass?: DeviceClass;
  /**
   * Present while existing copies move to that class: the state's version when that was asked for.
   * Copies that lie elsewhere at other times stay there, so that a reboot moves nothing.
   */
  readonly classMove?: number;
}
