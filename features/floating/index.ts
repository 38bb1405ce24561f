/**
 * Floating addresses: addresses of services in the LAN, and the hosts that announce them. The datapath forwards their
 * packets; this folder decides which service has an address, and which host has it in its kernel.
 *
 * Guarantees: an address of a range is reserved for one service. Only changes of ranges and new addresses of a range need
 * the shared store. The kernel gets an address only after the datapath has closed its other ports. Hosts that cannot hear
 * each other both hold an address rather than neither.
 */
export { FloatingCommands, RANGE_QUESTION } from './commands.ts';
export { AddressView, Devices, removeFloatingAddresses } from './devices.ts';
export { type Ask, REPORT_QUESTION } from './exchange.ts';
export { Floating } from './floating.ts';
export { requireJoinable, shareRanges } from './join.ts';
export { RangeCheck } from './range-check.ts';
export { type OtherHosts, Reports } from './reports.ts';
export { keepReservations } from './reservations.ts';
export { ServiceAddresses } from './service-addresses.ts';
export { FloatingTable } from './table.ts';
