/** Writes the agent's settings to the datapath. */
import { addressBytes, ipFamily } from '../../base/core/index.ts';
import type { Link } from '../../base/kernel/index.ts';
import { ConfigFlag, EMPTY_CONFIG, type Maps, TraceLevel } from '../../bpf/index.ts';
import type { DatapathOptions } from './options.ts';
import { HOST_FLAGS } from './policy/host-subject.ts';
import type { PortRange } from './service/reserved-ports.ts';

/** Other parts set these when they are ready. */
const KEPT_FLAGS =
  ConfigFlag.CONFIG_ENCRYPTED |
  ConfigFlag.CONFIG_HOST_STACK |
  ConfigFlag.CONFIG_HANDED_OVER |
  ConfigFlag.CONFIG_EXTERNAL |
  HOST_FLAGS;

/** Returns the masquerade ports that were configured before. */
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
      ConfigFlag.CONFIG_REPLACING |
      (options.uplinks.length > 0 ? ConfigFlag.CONFIG_NAMED_UPLINKS : 0) |
      (options.audit === true ? ConfigFlag.CONFIG_AUDIT : 0) |
      (options.denyIcmp === true ? ConfigFlag.CONFIG_DENY_ICMP : 0),
  });
  if (before === undefined || before.natHigh === 0) return undefined;
  return { first: before.natLow, last: before.natHigh };
}

/** Tells the programs the device by which they hand packets to the host's stack. */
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
      host4: addressBytes(ipv4).readUInt32BE(12),
    });
}

/** Sets or clears one `ConfigFlag`. */
export function configureFlag(config: Maps['config'], flag: number, isOn: boolean): void {
  const current = config.get(0);
  if (current !== undefined)
    config.set(0, { ...current, flags: isOn ? current.flags | flag : current.flags & ~flag });
}

/** Tells the programs whether services have external addresses. */
export function configureExternal(config: Maps['config'], isUsed: boolean): void {
  configureFlag(config, ConfigFlag.CONFIG_EXTERNAL, isUsed);
}

/** Tells the programs whether to emit traces, which are most events of a connection. */
export function configureTraces(config: Maps['config'], isRead: boolean): void {
  const current = config.get(0);
  if (current !== undefined)
    config.set(0, { ...current, traceLevel: isRead ? TraceLevel.TRACE_MEDIUM : TraceLevel.TRACE_LOW });
}
