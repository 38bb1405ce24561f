/** The sockets that reserve the ports of the host for one port of a service. */
import type { HostPort } from '../../../base/kernel/index.ts';

/** By address and port. */
export type HeldPorts = ReadonlyMap<string, Disposable>;

/** Reserves all ports that are not reserved `before`, or none. Throws what `reserve` throws. */
export function holdPorts(
  ports: readonly HostPort[],
  reserve: (port: HostPort) => Disposable,
  before?: HeldPorts,
): HeldPorts {
  const held = new Map<string, Disposable>();
  try {
    for (const port of ports) {
      const name = `${port.address} ${port.port}`;
      held.set(name, held.get(name) ?? before?.get(name) ?? reserve(port));
    }
    return held;
  } catch (error) {
    releaseHeld(held, before);
    throw error;
  }
}

/** Closes the sockets that are not `kept`. */
export function releaseHeld(held: HeldPorts, kept?: HeldPorts): void {
  for (const [name, socket] of held) if (kept?.get(name) !== socket) socket[Symbol.dispose]();
}
