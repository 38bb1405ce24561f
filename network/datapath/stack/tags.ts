/**
 * weir's accept rule in the FORWARD chain lets all packets for containers through the host's firewall, and leaves the
 * decision to the BPF programs. These need to know how a packet has got there: through a published port, because a rule
 * of the host has accepted it, or only because of that accept rule. They cannot see what netfilter has decided. So the
 * nftables rules that this file builds write a "tag", a number in the packet's priority field
 * (bpf/lib/stack/handover.h). Pure functions.
 *
 * The host's own rules may write marks and priorities too, and that must not change what reaches a container. So weir
 * keeps its facts in conntrack labels, and writes the tag from them after all other rules, for each packet to a
 * container:
 *
 *     forward, before the filter    tag WANTED
 *     the host's filter             weir's accept rule changes it to UNWANTED; a rule of the host leaves it
 *     forward, after the filter     a packet that is still WANTED labels its connection
 *     postrouting, last             the labels decide the tag: PUBLISHED, WANTED or UNWANTED
 *
 * WANTED thus means that the host's own rules have accepted the packet, and UNWANTED that only weir's accept rule has.
 * "Class" is the word of iptables for a packet's priority.
 */
import { nft, type NftChain, type NftSet } from '../../../base/kernel/index.ts';
import { StackTag } from '../../../bpf/index.ts';
import { FROM_DESKTOP, OWN_DEVICES, PUBLISHED, RESTRICTED, WANTED } from './marks.ts';

export interface TagFacts {
  /** Whether a rule accepts packets to containers with the mark `RESTRICTED`, instead of the class. */
  restrictsByMark: boolean;
}

/** The last priority before conntrack confirms connections. */
const LAST = 2 ** 31 - 2;
/** The bit of a reset in the flags of TCP. */
const RST = 4;
const { STACK_WANTED, STACK_UNWANTED, STACK_MARKED, STACK_PUBLISHED, STACK_RESET } = StackTag;

/** The classes with which a rule of the host's filter has recently overwritten a tag, and so has closed a connection. */
export const FOREIGN_CLASSES: NftSet = { name: 'foreign-classes', key: [nft.PRIORITY] };
export const FOREIGN_CLASS_SECONDS = 60;
const NOTE_CLASS = 'note-foreign-class';

/** The rules for the hook forward that run before the host's filter. */
export const BEFORE_FILTER: readonly nft.Rule[] = [
  [nft.output(OWN_DEVICES), nft.setPriority(STACK_WANTED)],
  [nft.output(OWN_DEVICES), nft.hasMark(RESTRICTED), nft.setPriority(STACK_MARKED)],
];

/**
 * Returns the rules for a packet to a container that the host's filter has accepted. They label its connection WANTED
 * if the packet still has that tag. `acceptsAll` says that the host would not have forwarded it without weir's
 * settings, so that passing the filter proves nothing, and only replies count as wanted.
 */
export function afterFilter({ restrictsByMark }: TagFacts, acceptsAll: boolean): nft.Rule[] {
  const [isWanted, tagUnwanted] = [nft.priority(STACK_WANTED), nft.setPriority(STACK_UNWANTED)];
  const labelIfWanted = [isWanted, nft.addLabel(WANTED)];
  return [
    ...(acceptsAll ? [] : [[nft.state('new'), nft.jump(NOTE_CLASS)]]),
    [isWanted, nft.hasMark(RESTRICTED), tagUnwanted, restrictsByMark ? nft.removeMark(RESTRICTED) : []],
    // If the packet already had the bit RESTRICTED, there is no way to tell whether an accept rule has set it again.
    [nft.priority(STACK_MARKED), restrictsByMark ? tagUnwanted : nft.setPriority(STACK_WANTED)],
    ...(acceptsAll ? [[nft.isReply, ...labelIfWanted], [tagUnwanted]] : [labelIfWanted]),
    [nft.isReply, nft.accept],
  ];
}

/**
 * Returns the chains that write the tags. The rules `ofCopies` restore the tags of packets that `dup` has copied to the
 * loopback device.
 */
export function tagChains(ofCopies: readonly nft.Rule[], hasDesktop = false): NftChain[] {
  const tag = (value: number): nft.Rule => [nft.setPriority(value), nft.accept];
  return [
    {
      name: 'tags',
      base: { hook: 'postrouting', type: 'filter', priority: LAST },
      rules: [
        [nft.output(OWN_DEVICES), nft.goTo('tag-published')],
        // The host's own packets have no input device.
        [nft.output('lo'), nft.hasInput, nft.state('untracked'), nft.goTo('tag-copies')],
        // This shows the programs that the table exists (stray-reset.h).
        [nft.tcpFlags(RST), nft.setPriority(STACK_RESET)],
      ],
    },
    {
      name: 'tag-published',
      rules: [
        [nft.isReply, nft.goTo('tag-others')],
        ...(hasDesktop ? [[...FROM_DESKTOP, nft.hasLabel(PUBLISHED), ...tag(StackTag.STACK_DESKTOP)]] : []),
        [nft.hasLabel(PUBLISHED), ...tag(STACK_PUBLISHED)],
        [nft.status('expected'), ...tag(STACK_PUBLISHED)],
        [nft.goTo('tag-others')],
      ],
    },
    {
      name: 'tag-others',
      rules: [
        [nft.hasLabel(WANTED), ...tag(STACK_WANTED)],
        // A packet that netfilter does not track has no label.
        [nft.state('untracked'), nft.priority(STACK_WANTED), nft.accept],
        tag(STACK_UNWANTED),
      ],
    },
    { name: 'tag-copies', rules: ofCopies },
    {
      // Without its tag, a packet may or may not have passed weir's accept rule. It is refused, and status says why.
      name: NOTE_CLASS,
      rules: [
        ...[STACK_WANTED, STACK_UNWANTED, STACK_MARKED].map((each) => [nft.priority(each), nft.back]),
        [nft.hasLabel(PUBLISHED), nft.back],
        [nft.remember(FOREIGN_CLASSES, FOREIGN_CLASS_SECONDS)],
      ],
    },
  ];
}
