/**
 * Lets the replies of published ports reach clients on Docker's bridges. Since version 28, Docker drops in the table `raw`
 * what arrives on another device for a container's address, and no other table can overrule a drop. Its own ports
 * masquerade such clients, but policy needs their address. So the destination is another one while that table looks at it.
 * weir's chain `forward` drops all but replies on this way. Pure functions.
 */
import type { Family } from '../../../base/core/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { nft } from '../../../base/kernel/index.ts';
import type { NftChain } from '../../../base/kernel/index.ts';
import { OWN_DEVICES } from './marks.ts';

const RAW = -300;
const BRIDGES = ['docker0', 'docker_gwbridge', 'br-+'];
/** Turns 172.16.0.0/12, fd00::/8 and 2000::/4 into reserved ranges, and back. */
const FLIPPED_BITS = 0x50;

/** `exits` are names of devices that are not Docker's. */
export function bridgeReplyChains(family: Family, exits: readonly string[]): NftChain[] {
  const flip = nft.flipDestination(family, FLIPPED_BITS);
  return [
    {
      name: 'before-raw',
      base: { hook: 'prerouting', type: 'filter', priority: RAW - 1 },
      rules: [[nft.input(OWN_DEVICES), nft.goTo('hide-destination')]],
    },
    {
      name: 'hide-destination',
      rules: [
        ...exits.filter((name) => name.startsWith('br-')).map((name) => [nft.routedTo(name), nft.accept]),
        // each rule looks the route up, and most packets leave by the first exit
        ...exits.slice(0, 1).map((name) => [nft.routedTo(name), nft.accept]),
        ...BRIDGES.map((name) => [
          nft.routedTo(name),
          flip,
          nft.setPriority(StackTag.STACK_HIDDEN),
          nft.accept,
        ]),
      ],
    },
    {
      name: 'after-raw',
      base: { hook: 'prerouting', type: 'filter', priority: RAW + 1 },
      rules: [[nft.priority(StackTag.STACK_HIDDEN), flip, nft.setPriority(0)]],
    },
  ];
}
