/**
 * Writes a service's port with only some of its frontends, so that one frontend that is in use elsewhere does not block
 * the others.
 *
 * A frontend is an address or port at which clients reach the service. One is in force if the datapath has it now.
 */

interface PublicPort {
  address: string;
  port: number;
  sourceRanges?: readonly string[];
}

type Frontends = { addresses: readonly string[]; hostPorts: readonly number[] } & {
  [List in (typeof LISTS)[number]]?: readonly PublicPort[];
};

const LISTS = ['external', 'floating', 'bound'] as const;

function publicFrontendId(list: string, { address, port, sourceRanges }: PublicPort): string {
  return `${list} ${address} ${port} ${sourceRanges?.join()}`;
}

/** Returns a text for each frontend of a port. */
function frontendIds(port: Frontends | undefined): string[] {
  if (port === undefined) return [];
  const others = LISTS.flatMap((list) => (port[list] ?? []).map((each) => publicFrontendId(list, each)));
  return [...port.addresses, ...port.hostPorts.map(String), ...others];
}

function withFrontends<Port extends Frontends>(port: Port, ids: readonly string[]): Port {
  const narrowed: Frontends = {
    addresses: port.addresses.filter((address) => ids.includes(address)),
    hostPorts: port.hostPorts.filter((hostPort) => ids.includes(String(hostPort))),
  };
  for (const list of LISTS) {
    const frontends = port[list];
    if (frontends !== undefined)
      narrowed[list] = frontends.filter((each) => ids.includes(publicFrontendId(list, each)));
  }
  return { ...port, ...narrowed };
}

/**
 * Returns the part of a change that only removes frontends: `wanted`, limited to the frontends that are already in
 * force. Returns undefined if the change removes none.
 */
export function withoutDropped<Port extends Frontends>(wanted: Port, inForce: Port): Port | undefined {
  const [kept, before] = [frontendIds(wanted), frontendIds(inForce)];
  return before.every((id) => kept.includes(id)) ? undefined : withFrontends(wanted, before);
}

/**
 * Calls `write` with the frontends that are in force, so that these stay without a gap, and then adds the others one by
 * one. Returns the errors that `write` has thrown.
 */
export function writeFreeFrontends<Port extends Frontends>(
  wanted: Port,
  inForce: Port | undefined,
  write: (port: Port) => void,
): unknown[] {
  let written = frontendIds(inForce);
  const attempt = (ids: string[]): unknown[] => {
    try {
      write(withFrontends(wanted, ids));
    } catch (error) {
      return [error];
    }
    written = ids;
    return [];
  };
  const missing = frontendIds(wanted).filter((id) => !written.includes(id));
  const errors = attempt(written);
  return errors.length > 0 ? errors : missing.flatMap((id) => attempt([...written, id]));
}
