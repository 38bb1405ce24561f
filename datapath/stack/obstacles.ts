/** Finds firewalls that drop the traffic of containers whatever weir's accept rule says. Pure functions. */
import type { Chain } from '../../kernel/index.ts';
import { isForwardChain } from './docker-rules.ts';

/** firewalld's chains for the zone and the policy that the package installs. */
const FIREWALLD_CHAINS = ['filter_FWD_weir', 'filter_FWD_policy_weir-forwarding'];

/** Whether firewalld runs without weir's zone or policy. */
export function lacksFirewalldZone(chains: readonly Chain[]): boolean {
  const names = chains.filter(({ table }) => table === 'firewalld').map(({ name }) => name);
  return names.includes('filter_FORWARD') && !FIREWALLD_CHAINS.every((name) => names.includes(name));
}

/** Describes the chains of nftables that drop forwarded packets by default, in tables that name no device of weir. */
export function closedChains(chains: readonly Chain[]): string[] {
  const namesWeir = ({ rules }: Chain): boolean =>
    rules.some(({ devices }) => devices.some((device) => device.startsWith('weir')));
  return chains
    .filter((chain) => chain.hook === 'forward' && chain.drops && !isForwardChain(chain))
    .filter(
      ({ family, table }) =>
        !chains.some((chain) => chain.family === family && chain.table === table && namesWeir(chain)),
    )
    .map(({ family, table, name }) => `chain ${name} (${family} ${table})`);
}
