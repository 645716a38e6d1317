import {
  type NexusId,
  type NexusSet,
  namesNexus,
  type Registration,
  sameNexus,
} from "./unit-record.ts";

/**
 * Each registration covers a set of nexuses. With ALL_TG_PT it covers every target port, including
 * those of bricks that join later. A later request through a single port removes that port from the
 * set (SPC-4 §6.16.3: as if each port had received the request separately).
 */
type Registrations = readonly Registration[];

export function registrationOf(all: Registrations, nexus: NexusId): Registration | undefined {
  return all.find((registration) => namesNexus(registration.nexus, nexus));
}

export function isRegistered(all: Registrations, nexus: NexusId): boolean {
  return registrationOf(all, nexus) !== undefined;
}

/** Registrations that share a nexus with `nexusSet`. */
export function overlapping(all: Registrations, nexusSet: NexusSet): Registration[] {
  return all.filter((registration) =>
    nexusSet.targetPort === 0
      ? registration.nexus.initiatorPort === nexusSet.initiatorPort
      : namesNexus(registration.nexus, nexusSet),
  );
}

/** Registers `nexusSet` under `key`, replacing any earlier registration. */
export function registered(
  all: Registrations,
  nexusSet: NexusSet,
  key: string,
  targetPorts: readonly number[],
): Registrations {
  const at = all.findIndex((registration) => sameNexus(registration.nexus, nexusSet));
  const registration = { nexus: nexusSet, key };
  if (at < 0) return [...unregistered(all, nexusSet, targetPorts), registration];
  // Update the registration in place, because READ KEYS lists keys in order of registration.
  const others = unregistered([...all.slice(0, at), ...all.slice(at + 1)], nexusSet, targetPorts);
  return [...others.slice(0, at), registration, ...others.slice(at)];
}

/** Unregisters `nexusSet`, and drops registrations that no longer cover any of `targetPorts`. */
export function unregistered(
  all: Registrations,
  nexusSet: NexusSet,
  targetPorts: readonly number[],
): Registrations {
  const overlap = new Set(overlapping(all, nexusSet));
  return all.flatMap((registration) => {
    if (!overlap.has(registration)) return [registration];
    if (registration.nexus.targetPort !== 0 || nexusSet.targetPort === 0) return [];
    const exceptPorts = [...(registration.nexus.exceptPorts ?? []), nexusSet.targetPort];
    if (targetPorts.every((port) => exceptPorts.includes(port))) return [];
    return [{ ...registration, nexus: { ...registration.nexus, exceptPorts } }];
  });
}
