/**
 * Enables IP forwarding in the kernel as far as weir's containers need it, without turning the host into a router for
 * other traffic. weir writes 2 instead of 1 to the sysctls, which Linux treats alike. So it can tell later that only
 * weir has enabled forwarding, and in that case its nftables table drops all other forwarded packets. This file also
 * undoes these settings and removes weir's rules when weir is removed from a host.
 */
import { ensureSysctl, listSysctls, readSysctl, writeSysctl } from '../../../base/kernel/index.ts';
import type { Chain } from '../../../base/kernel/index.ts';
import { ACCEPT_CHAIN, removeAcceptRule } from './accept-rule.ts';
import { TABLE } from './marks.ts';
import { removeTables } from './own-tables.ts';

/** The setting for the whole host. Before version 6.17, Linux cannot enable IPv6 forwarding for single devices. */
export const IPV6_FORWARDING = 'net.ipv6.conf.all.forwarding';
/**
 * Linux treats this value like 1. It shows that weir has enabled forwarding, until dockerd or the administrator writes
 * 1.
 */
const FOR_WEIR = '2';

/** Returns whether the host forwards IPv6. `for weir` means that only weir has enabled it. */
export function ipv6Forwarding(): 'off' | 'for weir' | 'on' {
  const setting = readSysctl(IPV6_FORWARDING);
  if (setting === FOR_WEIR) return 'for weir';
  return setting === '0' ? 'off' : 'on';
}

/**
 * Enables IPv6 forwarding. Call it only when weir's table drops all other forwarded packets. Idempotent. Throws
 * KernelError.
 */
export function enableIpv6Forwarding(): void {
  if (ipv6Forwarding() === 'off') setIpv6Forwarding(FOR_WEIR);
}

/** Returns the IPv4 forwarding setting of a device. A write to `ip_forward` overwrites it. */
export function ipv4ForwardingSetting(device: string): string | undefined {
  return readSysctl(ipv4Setting(device));
}

/**
 * Returns the devices whose IPv4 packets the host forwards only for weir. With `isNeeded`, it includes those on which
 * weir has yet to enable forwarding.
 */
export function forwardedForWeir(devices: readonly string[], isNeeded: boolean): string[] {
  const values = isNeeded ? ['0', FOR_WEIR] : [FOR_WEIR];
  return devices.filter((device) => values.includes(ipv4ForwardingSetting(device) ?? ''));
}

/**
 * Enables IPv4 forwarding on the devices. Call it only when weir's table drops all other packets from them. Idempotent.
 * Throws KernelError.
 */
export function enableIpv4Forwarding(devices: readonly string[]): void {
  for (const device of unforwardedDevices(devices)) writeSysctl(ipv4Setting(device), FOR_WEIR);
}

/** Removes all of weir's firewall rules, and returns a line for each change. Idempotent. Throws KernelError. */
export function removeStackRules(chains: readonly Chain[]): string[] {
  const devices = listSysctls('net.ipv4.conf').filter((device) => !['all', 'default'].includes(device));
  const settings = forwardedForWeir(devices, false).map(ipv4Setting);
  for (const setting of settings) writeSysctl(setting, '0');
  if (ipv6Forwarding() === 'for weir') {
    setIpv6Forwarding('0');
    settings.push(IPV6_FORWARDING);
  }
  removeAcceptRule(chains);
  removeTables(chains, ['ip', 'ip6', 'inet']);
  const removed = chains.flatMap(({ family, table, name }) => {
    if (table === TABLE) return `table ${family} ${table} removed`;
    return name === ACCEPT_CHAIN ? `chain ${family} ${table} ${name} removed` : [];
  });
  return [...settings.map((setting) => `${setting} set to 0`), ...new Set(removed)];
}

/** Returns the devices whose IPv4 packets the host does not forward. dockerd enables forwarding when it starts. */
export function unforwardedDevices(names: readonly string[]): string[] {
  return names.filter((name) => ipv4ForwardingSetting(name) === '0');
}

function ipv4Setting(device: string): string {
  return `net.ipv4.conf.${device.replaceAll('.', '/')}.forwarding`;
}

/**
 * Sets IPv6 forwarding for the host, and then restores the settings of the devices. Linux copies the value to all
 * devices, which makes them act as routers, and deletes the routes from router advertisements unless accept_ra is 2.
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
