/** The chains that lead packets to the rules for node ports and external addresses, and on to other machines. Pure functions. */
import type { Family } from '../../../base/core/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain, TableContent } from '../../../base/kernel/index.ts';
import type { ExposedContent } from './exposed-rules.ts';
import { EXPOSED, OWN_DEVICES, PUBLISHED, RESTRICTED } from './marks.ts';
import { FROM_LINK, onDevices } from './port-rules.ts';

export interface HookOptions {
  family: Family;
  /** Names of the devices on which the ports are open. Default: all. */
  devices: readonly string[] | undefined;
  /** Names of the uplinks that are no bridges. */
  plainUplinks: readonly string[];
  /** Whether new connections need a rule of the host in its FORWARD chain. */
  obeysPolicy: boolean;
}

/** After connection tracking, and before the host firewall. */
const BEFORE_FIREWALL = -160;
/** The programs have translated the packets of containers. */
const OF_CONTAINERS: nft.Rule = [nft.input(OWN_DEVICES), nft.accept];

function translating({ family, devices }: HookOptions, content: ExposedContent): NftChain[] {
  const { nodePorts, externalPorts } = content;
  const exempt = [OF_CONTAINERS, ...(family === 6 ? [[FROM_LINK, nft.accept]] : [])];
  return [
    // the label tells the host firewall that the packet is for this host
    {
      name: 'external-early',
      base: { hook: 'prerouting', type: 'filter', priority: BEFORE_FIREWALL },
      rules: [[nft.state('new'), nft.inSet(externalPorts), nft.goTo('external-label')]],
    },
    {
      name: 'external-label',
      rules: [
        ...exempt,
        [nft.isLocal(nft.DESTINATION), nft.accept],
        ...onDevices(devices, [nft.addLabel(PUBLISHED)]),
      ],
    },
    {
      name: 'exposed-prerouting',
      base: { hook: 'prerouting', type: 'nat', priority: -96 },
      rules: [
        ...exempt,
        ...onDevices(devices, [nft.inSet(externalPorts), nft.goTo(externalPorts.name)]),
        ...onDevices(devices, [nft.inSet(nodePorts), nft.isLocal(nft.DESTINATION), nft.goTo(nodePorts.name)]),
      ],
    },
    // the host would reset a connection for a packet that netfilter has not translated
    {
      name: 'exposed-input',
      base: { hook: 'input', type: 'filter', priority: 190 },
      rules: [nodePorts, externalPorts].map((ports) => [nft.state('invalid'), nft.inSet(ports), nft.drop]),
    },
  ];
}

/** Before the host's filter chains, where weir's accept rule looks for the mark. */
function forwarding({ plainUplinks, obeysPolicy }: HookOptions, { addresses }: ExposedContent): NftChain {
  const exposed = nft.hasLabel(EXPOSED);
  const marked = obeysPolicy ? [[nft.state('established')], [nft.state('related')]] : [[]];
  return {
    name: 'exposed-forward',
    base: { hook: 'forward', type: 'filter', priority: -5 },
    rules: [
      OF_CONTAINERS,
      [nft.output(OWN_DEVICES), nft.accept],
      ...marked.map((state) => [exposed, ...state, nft.addMark(RESTRICTED)]),
      [exposed, nft.accept],
      // the router would send them back
      ...plainUplinks.map((name) => [nft.input(name), nft.inSet(addresses), nft.drop]),
    ],
  };
}

export function exposedRules(options: HookOptions, content: ExposedContent): TableContent {
  return {
    sets: content.sets,
    chains: [...content.chains, ...translating(options, content), forwarding(options, content)],
  };
}
