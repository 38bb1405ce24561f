/**
 * Enables forwarding on the devices of containers, which the route lookup of the programs requires. The switches for the
 * whole host stay as they are: dockerd closes the FORWARD chain only if it enables forwarding itself.
 */
import type { Family } from '../../../base/core/index.ts';
import { ensureSysctl, listSysctls, readSysctl } from '../../../base/kernel/index.ts';

/** Entries of net.ipv6.conf that have no routes from router advertisements. */
const WITHOUT_ROUTERS = /^(?:all$|default$|lo$|weir|veth)/;

function setting(family: Family, device: string): string {
  return `net.ipv${family}.conf.${device}.forwarding`;
}

/** False if the kernel does not have the family. */
export function isForwardingDisabled(family: Family, device: string): boolean {
  return readSysctl(setting(family, device)) === '0';
}

/** Throws KernelError if a setting cannot be written. */
export function enableForwarding(family: Family, devices: readonly string[]): void {
  const disabled = devices.filter((device) => isForwardingDisabled(family, device));
  if (disabled.length === 0) return;
  const kept = family === 6 ? advertisementSettings() : [];
  try {
    for (const name of kept) ensureSysctl(name, '2');
    for (const device of disabled) ensureSysctl(setting(family, device), '1');
  } finally {
    for (const name of kept) ensureSysctl(name, '1');
  }
}

/**
 * Returns the settings accept_ra that are 1. When IPv6 forwarding is enabled on any device, Linux
 * deletes the routes from router advertisements of all devices whose accept_ra is not 2.
 * On a device that does not forward, 2 means the same as 1.
 */
function advertisementSettings(): string[] {
  return listSysctls('net.ipv6.conf')
    .filter((device) => !WITHOUT_ROUTERS.test(device) && isForwardingDisabled(6, device))
    .map((device) => `net.ipv6.conf.${device}.accept_ra`)
    .filter((name) => readSysctl(name) === '1');
}
