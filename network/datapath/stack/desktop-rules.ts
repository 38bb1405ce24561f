/**
 * Lets Windows reach published ports at its own `localhost`, when WSL runs in mirrored mode. Its packets arrive on the
 * device `loopback0`, from and to 127.0.0.1, and WSL's routing rules lead the replies back there. Docker leaves these
 * clients to docker-proxy, so they count as the host, and also reach ports that are published only on 127.0.0.1.
 *
 * weir does the same without a proxy. These rules translate the destination, whatever the settings `host-routing` and
 * `uplink` say. The tag STACK_DESKTOP (tags.ts) then makes the BPF programs treat the packet like one of a host's socket
 * with a loopback address. Pure functions; tables.ts adds the result to weir's table for IPv4.
 */
import { ipFamily } from '../../../base/core/index.ts';
import { nft, type TableContent } from '../../../base/kernel/index.ts';
import type { Frontend } from '../service/frontend.ts';
import { matchFrontend, serviceChain } from './backend-rules.ts';
import { FROM_DESKTOP, PUBLISHED } from './marks.ts';
import { portSets } from './port-rules.ts';

/** Returns the rules that lead the desktop's clients to the containers behind these published ports. */
export function desktopRules(all: readonly Frontend[]): TableContent {
  const frontends = all.filter(({ address, isFloating }) => ipFamily(address) === 4 && !isFloating);
  const ofContainers = frontends.filter(({ affinitySeconds }) => affinitySeconds === undefined);
  const options = { family: 4, frontends, devices: undefined } as const;
  const sets = portSets('desktop-ports', options);
  const maps = portSets('desktop-targets', { ...options, frontends: ofContainers }, [
    nft.DESTINATION[4],
    nft.PORT,
  ]);
  const ofServices = frontends.flatMap((service) => {
    if (service.affinitySeconds === undefined) return [];
    // The desktop is a single client, so with affinity it needs a single backend.
    const targets = service.affinitySeconds > 0 ? service.targets.slice(0, 1) : service.targets;
    const { rules } = serviceChain({ ...service, targets, affinitySeconds: 0 });
    return rules.map((rule) => [...matchFrontend(service), ...rule]);
  });
  return {
    sets: [...sets, ...maps],
    chains: [
      {
        name: 'desktop-prerouting',
        base: { hook: 'prerouting', type: 'nat', priority: -98 },
        rules: [[...FROM_DESKTOP, nft.goTo('desktop')]],
      },
      {
        name: 'desktop',
        rules: [
          ...sets.map((set) => [nft.inSet(set), nft.addLabel(PUBLISHED)]),
          ...maps.map((map) => [nft.dnatByMap(4, map)]),
          ...ofServices,
        ],
      },
    ],
  };
}
