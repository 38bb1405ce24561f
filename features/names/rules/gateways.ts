/** Finds the servers to which the resolver forwards the queries that a container sends to its gateway. */
import { nameserversIn, readHostFile, RESOLV_CONF } from '../../../base/core/index.ts';
import type { Endpoint } from '../../../network/datapath/index.ts';
import type { NamesOptions } from '../options.ts';

/** The server that the C library uses if resolv.conf has none. */
const DEFAULT_SERVER = '127.0.0.1';

/**
 * Returns the upstream servers behind each gateway that is a container's DNS server, in the order in which to try them. That
 * is the case for runtimes other than Docker. Kubernetes pods have none, because they use the DNS server of their cluster.
 */
export function gatewayServers(
  { datapath, runtime }: Pick<NamesOptions, 'datapath' | 'runtime'>,
  endpoint: Endpoint,
): Map<string, readonly string[]> {
  const { owner } = endpoint;
  if (owner?.lacksResolver !== true || owner.isPod === true) return new Map();
  // A container on several networks may send to the gateway of one from its address on another.
  const own = datapath.endpoints
    .withIdentity([owner.identity])
    .filter((each) => each.owner?.containerId === owner.containerId);
  const [configured, ofHost] = [
    runtime.dnsServersOf(owner.containerId),
    nameserversIn(readHostFile(RESOLV_CONF)),
  ];
  const serversAt = (gateway: string): string[] => [
    // With `--dns GATEWAY`, the user may mean a real server that the host runs at this address.
    ...(configured.includes(gateway) ? [gateway] : []),
    ...(ofHost.length > 0 ? ofHost : [DEFAULT_SERVER]),
  ];
  // With `noWorld`, the container is only on internal networks, whose queries are not forwarded.
  return new Map(
    own.flatMap(({ gateways }) => gateways).map((each) => [each, owner.noWorld ? [] : serversAt(each)]),
  );
}
