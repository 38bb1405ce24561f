/** Makes the host's stack forward the traffic of weir's containers, and nothing more than before. */
import { ensureSysctl, listSysctls, readSysctl, writeSysctl } from '../../kernel/index.ts';
import type { Chain } from '../../kernel/index.ts';
import { removeAcceptRule } from './accept-rule.ts';
import { removeTables } from './own-tables.ts';

/** Linux has no switch for the IPv6 forwarding of single devices before version 6.17. */
const IPV6_FORWARDING = 'net.ipv6.conf.all.forwarding';
/** Linux takes this value as 1. It shows that weir has set it, until dockerd or the administrator writes 1. */
const FOR_WEIR = '2';

export function ipv6Forwarding(): 'off' | 'for weir' | 'on' {
  const setting = readSysctl(IPV6_FORWARDING);
  if (setting === FOR_WEIR) return 'for weir';
  return setting === '0' ? 'off' : 'on';
}

/** Call it only when weir's table drops the other forwarded packets. Idempotent. Throws KernelError. */
export function enableIpv6Forwarding(): void {
  if (ipv6Forwarding() === 'off') setIpv6Forwarding(FOR_WEIR);
}

/** Removes all of weir's firewall rules. Idempotent. Throws KernelError. */
export function removeStackRules(chains: readonly Chain[]): void {
  if (ipv6Forwarding() === 'for weir') setIpv6Forwarding('0');
  removeAcceptRule(chains);
  removeTables(chains, ['ip', 'ip6', 'inet']);
}

/** Whether a chain drops forwarded IPv4 packets by default. */
export function closesForwarding(chains: readonly Chain[]): boolean {
  return chains.some(({ family, hook, drops }) => family !== 'ip6' && hook === 'forward' && drops);
}

/** Returns the devices whose IPv4 packets the host does not forward. dockerd enables forwarding when it starts. */
export function unforwardedDevices(names: readonly string[]): string[] {
  return names.filter((name) => readSysctl(`net.ipv4.conf.${name.replaceAll('.', '/')}.forwarding`) === '0');
}

/**
 * Linux copies the value to all devices, where it decides whether they act as routers, and deletes the routes from router
 * advertisements unless accept_ra is 2. So the devices get their settings back.
 */
function setIpv6Forwarding(value: string): void {
  const devices = listSysctls('net.ipv6.conf').filter((device) => device !== 'all');
  const settings = (name: string): string[] => devices.map((device) => `net.ipv6.conf.${device}.${name}`);
  const listening = settings('accept_ra').filter((name) => readSysctl(name) === '1');
  const former = [...settings('forwarding'), ...listening].map(
    (name) => [name, readSysctl(name) ?? '0'] as const,
  );
  try {
    for (const name of listening) ensureSysctl(name, '2');
    writeSysctl(IPV6_FORWARDING, value);
  } finally {
    for (const [name, before] of former) ensureSysctl(name, before);
  }
}
