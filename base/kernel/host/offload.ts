/**
 * Reads and changes the checksum offload of a network device, as `ethtool -K DEVICE tx` does. weir turns it off on a
 * device of its own, so that the kernel completes the checksums of packets that pass it before egress rules check them
 * (network/datapath/policy/checksum-guard.ts).
 */
import { closeSync } from 'node:fs';
import { lastErrno, libc, writePointer } from '../ebpf/libbpf.ts';
import { KernelError } from '../failure.ts';
import { AF_INET, SOCK_CLOEXEC, SOCK_DGRAM } from '../netlink/socket-address.ts';

const SIOCETHTOOL = 0x8946;
const ETHTOOL_GTXCSUM = 0x16;
const ETHTOOL_STXCSUM = 0x17;
/** Sizes in struct ifreq, which has the name and then a union that contains a pointer. */
const REQUEST = { size: 40, nameSize: 16 } as const;

/**
 * Sets whether a device of this network namespace takes packets whose checksum is not complete. Without that, the kernel
 * also segments TCP before the device. The setting moves with the device to another namespace. Throws KernelError.
 */
export function setChecksumOffload(name: string, isOn: boolean): void {
  ethtool(name, ETHTOOL_STXCSUM, Number(isOn), 'set checksum offload');
}

/** Whether a device has checksum offload for sending. Throws KernelError. */
export function hasChecksumOffload(name: string): boolean {
  return ethtool(name, ETHTOOL_GTXCSUM, 0, 'read checksum offload') !== 0;
}

/** Runs a command that takes and returns one number. */
function ethtool(name: string, command: number, data: number, action: string): number {
  const value = Buffer.alloc(8); // struct ethtool_value
  value.writeUInt32LE(command);
  value.writeUInt32LE(data, 4);
  const request = Buffer.alloc(REQUEST.size);
  request.write(name, 0, REQUEST.nameSize - 1);
  writePointer(request, value, REQUEST.nameSize);
  const fd = libc().socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  try {
    if (fd < 0 || libc().ioctl(fd, SIOCETHTOOL, request) < 0)
      throw new KernelError(`${action} of ${name}`, lastErrno());
    return value.readUInt32LE(4);
  } finally {
    if (fd >= 0) closeSync(fd);
  }
}
