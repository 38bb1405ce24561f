/**
 * Enables IP forwarding on single devices, such as those of containers. The kernel's route lookup, which the BPF
 * programs use, fails for packets from a device without it.
 *
 * The settings for the whole host, such as `net.ipv4.ip_forward`, stay as they are. dockerd sets the policy of the
 * FORWARD chain to DROP only if it has enabled forwarding itself. If weir did that first, the host would forward all
 * packets.
 */
import { closeSync, openSync, readSync } from 'node:fs';
import type { Family } from '../../../base/core/index.ts';
import { ensureSysctl, listSysctls, readSysctl } from '../../../base/kernel/index.ts';

/** Entries of net.ipv6.conf that have no routes from router advertisements. */
const WITHOUT_ROUTERS = /^(?:all$|default$|lo$|weir|veth)/;
/** The most that is read of the IPv6 routing table: about a hundred routes. */
const MAX_ROUTE_BYTES = 16_384;

function setting(family: Family, device: string): string {
  return `net.ipv${family}.conf.${device}.forwarding`;
}

/** Whether forwarding is off on a device. False if the kernel does not support the family. */
export function isForwardingDisabled(family: Family, device: string): boolean {
  return readSysctl(setting(family, device)) === '0';
}

/** Enables forwarding on the devices. Throws KernelError if a setting cannot be written. */
export function enableForwarding(family: Family, devices: readonly string[]): void {
  const disabled = devices.filter((device) => isForwardingDisabled(family, device));
  if (disabled.length === 0) return;
  // These sysctls are 2 for a moment, or the host could lose its IPv6 default route.
  const acceptRaSettings = family === 6 ? advertisementSettings() : [];
  try {
    for (const name of acceptRaSettings) ensureSysctl(name, '2');
    for (const device of disabled) ensureSysctl(setting(family, device), '1');
  } finally {
    for (const name of acceptRaSettings) ensureSysctl(name, '1');
  }
}

/**
 * Returns the names of the sysctls `accept_ra` that must be 2 while IPv6 forwarding is being enabled. When it is
 * enabled on any device, Linux deletes the routes from router advertisements on all devices whose `accept_ra` is not 2.
 * Only settings that are 1 on a device without forwarding are returned, because there 2 means the same as 1.
 */
function advertisementSettings(): string[] {
  return (devicesWithRoutes() ?? listSysctls('net.ipv6.conf'))
    .filter((device) => !WITHOUT_ROUTERS.test(device) && isForwardingDisabled(6, device))
    .map((device) => `net.ipv6.conf.${device}.accept_ra`)
    .filter((name) => readSysctl(name) === '1');
}

/**
 * Returns the devices with IPv6 routes, spelled as in the name of a sysctl. Each device that can receive a router
 * advertisement has a multicast route, and devices of containers without IPv6 have no route. Returns undefined if there
 * are so many routes that listing all devices is faster.
 */
function devicesWithRoutes(): string[] | undefined {
  const [bytes, fd] = [
    Buffer.allocUnsafe(MAX_ROUTE_BYTES),
    openSync('/proc/thread-self/net/ipv6_route', 'r'),
  ];
  try {
    for (let size = 0; size < bytes.length;) {
      const count = readSync(fd, bytes, size, bytes.length - size, null);
      if (count === 0) return routeDevices(bytes.toString('utf8', 0, size));
      size += count;
    }
    return undefined;
  } finally {
    closeSync(fd);
  }
}

function routeDevices(table: string): string[] {
  // The tenth column of /proc/net/ipv6_route is the device. A sysctl's name has a slash for each dot in a device's name.
  const names = table.split('\n').flatMap((line) => line.split(/ +/)[9] || []);
  return [...new Set(names)].map((name) => name.replaceAll('.', '/'));
}
