/**
 * weir's BPF programs in the kernel cannot read the settings of the agent. So the agent writes them to the BPF map
 * `config`, which has one entry (key 0). This file writes the general ones, such as audit mode and the source ports for
 * masquerading. bpf/lib/config.h explains each field and flag.
 *
 * Other modules write other fields of that entry, and the entry survives a restart of the agent. So each function reads
 * the entry first, and changes only its own fields.
 */
import { addressBytes, ipFamily } from '../../base/core/index.ts';
import type { Link } from '../../base/kernel/index.ts';
import { ConfigFlag, EMPTY_CONFIG, type Maps, TraceLevel } from '../../bpf/index.ts';
import type { DatapathOptions } from './options.ts';
import { HOST_FLAGS } from './policy/host-subject.ts';
import type { PortRange } from './service/reserved-ports.ts';

/**
 * The flags that `configure` leaves as the previous agent has set them, because other modules update them later. They
 * say whether encryption is required (overlay/hosts.ts), whether traffic passes the host's network stack
 * (stack/host-routing.ts), whether services have external addresses (service/balancer.ts), whether domains are blocked
 * (proxy/dns-redirect.ts), whether maps are being migrated (datapath.ts), and what the host firewall does
 * (policy/map.ts).
 */
const KEPT_FLAGS =
  ConfigFlag.CONFIG_ENCRYPTED |
  ConfigFlag.CONFIG_HOST_STACK |
  ConfigFlag.CONFIG_HANDED_OVER |
  ConfigFlag.CONFIG_EXTERNAL |
  ConfigFlag.CONFIG_DNS_FILTER |
  ConfigFlag.CONFIG_MIGRATING |
  HOST_FLAGS;

/**
 * Writes the settings when the agent starts. Returns the previous agent's masquerade ports, if any, so that the caller
 * can end their reservation.
 */
export function configure(config: Maps['config'], options: DatapathOptions): PortRange | undefined {
  const { first, last } = options.masqueradePorts;
  const before = config.get(0);
  config.set(0, {
    ...(before ?? EMPTY_CONFIG),
    traceLevel: TraceLevel.TRACE_MEDIUM,
    natLow: first,
    natHigh: last,
    flags:
      ((before?.flags ?? 0) & KEPT_FLAGS) |
      (options.uplinks.length > 0 ? ConfigFlag.CONFIG_NAMED_UPLINKS : 0) |
      (options.audit === true ? ConfigFlag.CONFIG_AUDIT : 0) |
      (options.denyIcmp === true ? ConfigFlag.CONFIG_DENY_ICMP : 0),
  });
  if (before === undefined || before.natHigh === 0) return undefined;
  return { first: before.natLow, last: before.natHigh };
}

/**
 * Writes the index and MAC address of weir0, through which the programs pass packets to the host's network stack, and
 * weir's IPv4 address on this host. Does nothing if that device is missing.
 */
export function configureHostDevice(
  config: Maps['config'],
  link: Pick<Link, 'index' | 'mac'> | undefined,
  { nodeAddresses }: Pick<DatapathOptions, 'nodeAddresses'>,
): void {
  const ipv4 = nodeAddresses.find((address) => ipFamily(address) === 4) ?? '0.0.0.0';
  const current = config.get(0);
  if (current !== undefined && link?.mac !== undefined)
    config.set(0, {
      ...current,
      host: link.index,
      hostMac: link.mac,
      // `addressBytes` returns 16 bytes, of which the last four are the IPv4 address.
      host4: addressBytes(ipv4).readUInt32BE(12),
    });
}

/** Sets or clears one `ConfigFlag`. */
export function configureFlag(config: Maps['config'], flag: number, isOn: boolean): void {
  const current = config.get(0);
  if (current !== undefined)
    config.set(0, { ...current, flags: isOn ? current.flags | flag : current.flags & ~flag });
}

/** Tells the programs whether any service has an external address: one of Kubernetes that is routed to this host. */
export function configureExternal(config: Maps['config'], isUsed: boolean): void {
  configureFlag(config, ConfigFlag.CONFIG_EXTERNAL, isUsed);
}

/**
 * Turns trace events, which report forwarded packets, on or off. `isRead` says whether a client, such as
 * `weir observe`, reads events now. TRACE_MEDIUM emits a trace when a connection's state changes, and TRACE_LOW emits
 * none.
 */
export function configureTraces(config: Maps['config'], isRead: boolean): void {
  const current = config.get(0);
  if (current !== undefined)
    config.set(0, { ...current, traceLevel: isRead ? TraceLevel.TRACE_MEDIUM : TraceLevel.TRACE_LOW });
}
