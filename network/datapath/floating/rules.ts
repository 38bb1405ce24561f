/**
 * Builds the nftables sets and chains for floating addresses. While this host has such an address, the rules send the
 * clients of its ports to backends with DNAT, let ICMP through, and drop everything else. netfilter does this even with
 * `host-routing: direct`. Pure functions; ../stack/tables.ts adds the result to weir's tables.
 *
 * A hash of the client selects a position in a table of backends that is the same on all hosts (maglev.ts), so a
 * connection keeps its backend when the address moves. The labels are conntrack labels (../stack/marks.ts).
 */
import { type Family, ICMP, ICMP6 } from '../../../base/core/index.ts';
import { nft, type NftChain, type NftSet, type TableContent } from '../../../base/kernel/index.ts';
import type { Frontend, Target } from '../service/frontend.ts';
import {
  backendMap,
  backendValue,
  chooseFromMap,
  clientFields,
  clientSets,
  keptRules,
  matchFrontend,
  frontendName,
  sourceChain,
} from '../stack/backend-rules.ts';
import { askInputForFloating } from '../stack/host-consent.ts';
import { EXPOSED, PUBLISHED, AWAITS_CONSENT } from '../stack/marks.ts';
import { onDevices, type PortOptions } from '../stack/port-rules.ts';
import { MAGLEV_SIZE, maglevTable } from './maglev.ts';

const ICMP_PROTOCOL = { 4: ICMP, 6: ICMP6 } as const;
/**
 * The priority just before the nat rules of iptables. If a container on a bridge publishes the same port on all
 * addresses, Docker's rule would otherwise take the clients of the floating address.
 */
const BEFORE_DOCKER = -105;

/**
 * Caches the Maglev table of each list of backends, because the nftables tables are written after each change of any
 * port.
 */
const knownElements = new WeakMap<readonly Target[], Map<string, string>>();

function maglevMap(family: Family, frontend: Frontend): NftSet {
  const { targets } = frontend;
  const elements =
    knownElements.get(targets) ??
    new Map(maglevTable(targets).map((target, position) => [`${position}`, backendValue(target)]));
  knownElements.set(targets, elements);
  return { ...backendMap(`slots-${frontendName(frontend)}`, family), elements };
}

/**
 * Returns the chain that chooses a backend for a floating port. It also gets segments from the middle of a connection,
 * if another host has translated the earlier ones.
 */
function portChain({ family, asking = [] }: PortOptions, frontend: Frontend): NftChain {
  const name = `floating-${frontendName(frontend)}`;
  if (frontend.targets.length === 0)
    return { name, rules: [[frontend.isDropped ? nft.drop : nft.reject(family)]] };
  const choice = [
    nft.protocol(frontend.protocol),
    ...chooseFromMap(family, maglevMap(family, frontend), MAGLEV_SIZE, clientFields(frontend)),
  ];
  const labels = [PUBLISHED, ...(frontend.isKubernetes ? [EXPOSED] : [])].map((label) => [
    nft.addLabel(label),
  ]);
  // `asking` has the ports whose first packets must pass the host's INPUT chain (../stack/host-consent.ts).
  const ask = asking.includes(frontend) ? askInputForFloating(family) : [];
  return { name, rules: [...ask, ...labels, ...keptRules(frontend), choice] };
}

/** Returns the sets and chains for the floating addresses and floating frontends of one family. */
export function floatingRules(addresses: readonly string[], options: PortOptions): TableContent {
  if (addresses.length === 0) return { sets: [], chains: [] };
  const { family, frontends, devices } = options;
  const elements = new Map(addresses.map((address) => [address, '']));
  const set: NftSet = { name: 'floating', key: [nft.DESTINATION[family]], elements };
  const [isFloating, isIcmp] = [nft.inSet(set), nft.protocol(ICMP_PROTOCOL[family])];
  // This host holds a floating address while one of its devices has it.
  const isHeld = [...isFloating, ...nft.isLocal(nft.DESTINATION)];
  const ports = frontends.map((frontend) => {
    const chain = portChain(options, frontend);
    return [...sourceChain(frontend, chain.name), chain];
  });
  const tables = frontends.filter(({ targets }) => targets.length > 0).map((each) => maglevMap(family, each));
  return {
    sets: [set, ...tables, ...frontends.flatMap(clientSets)],
    chains: [
      {
        name: 'floating-prerouting',
        base: { hook: 'prerouting', type: 'nat', priority: BEFORE_DOCKER },
        rules: [
          [isIcmp, nft.accept],
          ...onDevices(devices, [isHeld, nft.jump('floating-ports')]),
          [isHeld, nft.drop],
        ],
      },
      {
        name: 'floating-ports',
        rules: frontends.map((frontend, at) => [...matchFrontend(frontend), nft.goTo(ports[at]![0]!.name)]),
      },
      ...ports.flat(),
      // Rejects the host's own packets to a floating address. For a port of a service, the BPF programs have already
      // replaced the socket's destination with a backend, so those packets do not match.
      {
        name: 'floating-output',
        base: { hook: 'output', type: 'nat', priority: BEFORE_DOCKER },
        rules: [
          [isIcmp, nft.accept],
          [isFloating, nft.reject(family)],
        ],
      },
      // Drops packets that have passed no nat chain, such as invalid segments. The host would answer them with a reset.
      {
        name: 'floating-input',
        base: { hook: 'input', type: 'filter', priority: 190 },
        rules: [
          [isIcmp, nft.accept],
          // A later chain handles these packets (host-consent.ts).
          [nft.hasLabel(AWAITS_CONSENT), nft.accept],
          [isFloating, nft.drop],
        ],
      },
    ],
  };
}
