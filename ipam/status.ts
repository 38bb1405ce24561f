/**
 * Lets `weir status` show the state of IP address management (IPAM): how many addresses containers use, and which pools
 * need attention.
 */
import type { api } from '../base/core/index.ts';
import type { Ipam } from './ipam.ts';

/** Returns the IPAM's line of `weir status`. It warns of full pools, and of subnets that overlap a route of the host. */
export function ipamStatus(ipam: Ipam): api.Component {
  const pools = ipam.list();
  const used = pools.reduce((sum, { allocated }) => sum + allocated, 0);
  const warnings = [
    ...ipam.conflicts().map(({ subnet, route }) => `${subnet} overlaps the host's route to ${route}`),
    ...pools.filter(({ isFull }) => isFull).map(({ cidr }) => `${cidr} is full`),
  ];
  return {
    state: warnings.length > 0 ? 'warning' : 'ok',
    message: [`${used} addresses of ${pools.length} subnets in use`, ...warnings].join('; '),
  };
}
