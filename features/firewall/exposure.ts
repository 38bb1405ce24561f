/** Tells to whom the ports of the host are open, and which other firewalls filter them too. */
import { type api, ipFamily } from '../../base/core/index.ts';
import type { Chain } from '../../base/kernel/index.ts';
import { type HostPolicy, type Openness, opennessCheck } from '../../policy/index.ts';
import { isLoopback, type UsedPort } from './ports.ts';

const PROTOCOLS: Record<UsedPort['protocol'], number> = { TCP: 6, UDP: 17, SCTP: 132 };

/** Returns a function that tells to whom a port is open if this policy is enforced. */
export function exposureCheck(policy: HostPolicy): (port: Omit<UsedPort, 'owner'>) => Openness {
  const openness = opennessCheck(policy);
  return ({ port, protocol, addresses, kind }) =>
    addresses.every(isLoopback)
      ? { openTo: ['host'], except: [] }
      : openness({
          protocol: PROTOCOLS[protocol],
          port,
          families: addresses.map(ipFamily),
          hasContainers: kind !== 'published' && kind !== 'service',
        });
}

/** Returns a note for each other firewall that may close what weir leaves open. */
export function otherFirewalls(chains: readonly Chain[]): api.FirewallStatus['notes'] {
  const inputs = chains.filter(({ hook }) => hook === 'input');
  const names = inputs.flatMap(({ table, name, drops, rules }) => {
    if (table === 'firewalld') return 'firewalld';
    // a disabled ufw leaves its empty chains
    const isUfw = rules.some(({ jump }) => jump?.startsWith('ufw') === true);
    if (isUfw && chains.some((chain) => /^ufw6?-before-input$/.test(chain.name) && chain.rules.length > 0))
      return 'ufw';
    return drops ? `the chain ${name} of the table ${table}` : [];
  });
  return [...new Set(names)].map(
    (name) => `${name} filters too, and may close ports that are listed as open`,
  );
}
