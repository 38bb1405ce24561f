/**
 * Keeps a service (a load balancer) reachable when one of its frontends cannot be used. The datapath refuses a
 * service's port as a whole if one frontend is taken, so the functions here write the port with only some of its
 * frontends.
 *
 * For example, a service is published on the host's ports 80 and 8080, and another process has 8080. The service then
 * still works on port 80 and on its virtual address. A frontend is "in force" if the datapath has it now.
 */

interface PublicPort {
  address: string;
  port: number;
  sourceRanges?: readonly string[];
}

type Frontends = { addresses: readonly string[]; hostPorts: readonly number[] } & {
  [List in (typeof ADDRESS_FIELDS)[number]]?: readonly PublicPort[];
};

/**
 * The fields with frontends on single addresses: `external` has those of Kubernetes that are routed to this host,
 * `floating` those on addresses that can move between hosts, and `bound` those on an ordinary address of this host.
 */
const ADDRESS_FIELDS = ['external', 'floating', 'bound'] as const;

function publicFrontendId(list: string, { address, port, sourceRanges }: PublicPort): string {
  return `${list} ${address} ${port} ${sourceRanges?.join()}`;
}

/** Returns a text for each frontend of a port. */
function frontendIds(port: Frontends | undefined): string[] {
  if (port === undefined) return [];
  const others = ADDRESS_FIELDS.flatMap((list) =>
    (port[list] ?? []).map((each) => publicFrontendId(list, each)),
  );
  return [...port.addresses, ...port.hostPorts.map(String), ...others];
}

function withFrontends<Port extends Frontends>(port: Port, ids: readonly string[]): Port {
  const narrowed: Frontends = {
    addresses: port.addresses.filter((address) => ids.includes(address)),
    hostPorts: port.hostPorts.filter((hostPort) => ids.includes(String(hostPort))),
  };
  for (const list of ADDRESS_FIELDS) {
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
