/**
 * Decodes the conditions of a firewall rule on devices and addresses, with their negations, so that a caller can follow
 * a packet through the chains. conditions.ts explains the form of a rule of nf_tables.
 */
import { readText } from '../netlink/attribute.ts';
import { type Chain, CONNTRACK, type RuleMatch, type RuleTest, STATES } from './chain.ts';
import {
  type Expression,
  expressionNumber,
  expressionValue,
  isNegated,
  loadsDevice,
  matchedDevices,
  type ReadSet,
  testedSpans,
} from './conditions.ts';

type Tests = Omit<RuleMatch, 'verdict'>;

const PAYLOAD = { header: 2, offset: 3 } as const;
const LINK_HEADER = 0;
const NETWORK_HEADER = 1;
const CT_KEY = 2;
const CT_STATE = 0;
/** The matches of iptables that select senders or receivers in a way that is not decoded. */
const PEER_MATCHES = new Set(['physdev', 'mac', 'set', 'mark', 'connmark']);
/** The keys of `ct` that load the mark, an address or a port of the connection. */
const CT_PEERS = new Set([3, 8, 9, 11, 12, 19, 20, 21, 22]);
/** The flags of `-m conntrack` for --ctstate, for the first of its four addresses, for --ctorigdstport, and for all addresses and ports. */
const CONNTRACK_FLAG = { state: 1, address: 4, port: 0x200, peers: 0xf3c } as const;
const PEER: RuleTest = { field: 'peer', isNegated: false };
const BITWISE_MASK = 4;
const MATCH = { name: 1, data: 3 } as const;
const META = { key: 2, mark: 3, family: 15 } as const;
/** The addresses by their offset in the header of IPv4 or IPv6. */
const FIELDS: Record<number, { field: 'source' | 'destination'; family: 4 | 6 }> = {
  12: { field: 'source', family: 4 },
  16: { field: 'destination', family: 4 },
  8: { field: 'source', family: 6 },
  24: { field: 'destination', family: 6 },
};
const SIDES = ['source', 'destination'] as const;
const SIZE = { 4: 4, 6: 16 } as const;
/** The expressions that continue a condition, and those that are none. */
const AFTER_LOAD = new Set(['bitwise', 'cmp', 'range', 'lookup']);
const ACTIONS = new Set(['counter', 'log', 'immediate', 'target', 'reject']);

/** A prefix of whole bytes is compared without the rest of the address, which is filled with zeros here. */
const numberOf = (bytes: Buffer, size: number): bigint =>
  BigInt(`0x${Buffer.concat([bytes], size).toString('hex')}`);

function rangeOf(
  [first, last]: readonly [Buffer, Buffer],
  size: number,
  mask: Buffer = Buffer.alloc(first.length, 0xff),
): [bigint, bigint] {
  return [numberOf(first, size), numberOf(last, size) | BigInt.asUintN(8 * size, ~numberOf(mask, size))];
}

/** A rule for new connections restricts peers, unlike one for invalid packets. */
function stateTests(states: number, isInverted: boolean): RuleTest[] | undefined {
  return ((states & STATES.new) !== 0) === isInverted ? undefined : [PEER];
}

function connectionTests(
  load: Expression,
  rest: readonly Expression[],
  readSet: ReadSet,
): RuleTest[] | undefined {
  const key = expressionNumber(load, CT_KEY) ?? CT_STATE;
  if (key !== CT_STATE) return CT_PEERS.has(key) ? [PEER] : undefined;
  const comparison = rest.at(-1);
  if (comparison === undefined) return undefined;
  // `ct state new` masks the state and compares it with zero. Other forms compare it with values.
  const mask = rest[0]?.name === 'bitwise' ? expressionValue(rest[0], BITWISE_MASK) : undefined;
  const values = testedSpans([comparison], readSet).reduce((all, [first]) => all | (first[0] ?? 0), 0);
  return values === 0
    ? stateTests(mask?.[0] ?? 0, !isNegated(comparison))
    : stateTests(values, isNegated(comparison));
}

/** Reads struct xt_conntrack_mtinfo3. Its addresses count as those of the first packet of a connection without NAT. */
function conntrackTests(data: Buffer, family: 4 | 6): RuleTest[] | undefined {
  const has = (flag: number): boolean => (data.readUInt16LE(CONNTRACK.conditions) & flag) !== 0;
  const negates = (flag: number): boolean => (data.readUInt16LE(CONNTRACK.negations) & flag) !== 0;
  if (!has(CONNTRACK_FLAG.peers))
    return stateTests(data.readUInt8(CONNTRACK.states), negates(CONNTRACK_FLAG.state));
  const part = (index: number): Buffer => data.subarray(16 * index);
  const tests = [...SIDES, ...SIDES.toReversed()].flatMap((field, at): RuleTest | [] => {
    const flag = CONNTRACK_FLAG.address << at;
    const ranges = [rangeOf([part(2 * at), part(2 * at)], SIZE[family], part(2 * at + 1))];
    return has(flag) ? { field, family, ranges, isNegated: negates(flag) } : [];
  });
  // Earlier revisions are shorter, and have no range of ports.
  if (has(CONNTRACK_FLAG.port) && data.length === CONNTRACK.size) {
    const [first, last] = [data.readUInt16LE(CONNTRACK.port), data.readUInt16LE(CONNTRACK.lastPort)];
    tests.push({ field: 'originalPort', first, last, isNegated: negates(CONNTRACK_FLAG.port) });
  }
  return [...tests, PEER];
}

/** Returns the tests of a match of iptables; undefined if it has other conditions. Reads struct xt_iprange_mtinfo. */
function testsOfMatch(
  name: string | undefined,
  data: Buffer | undefined,
  family: 4 | 6,
): RuleTest[] | undefined {
  if (name === 'comment') return [];
  if (PEER_MATCHES.has(name ?? '')) return [PEER];
  if (name === 'conntrack') return data && conntrackTests(data, family);
  if (name !== 'iprange' || data === undefined) return undefined;
  const flags = data.readUInt8(64);
  const bound = (index: number): bigint => numberOf(data.subarray(16 * index), SIZE[family]);
  return SIDES.flatMap((field, at): RuleTest | [] =>
    (flags & (1 << at)) === 0
      ? []
      : {
          field,
          family,
          isNegated: (flags & (16 << at)) !== 0,
          ranges: [[bound(2 * at), bound(2 * at + 1)]],
        },
  );
}

function addressTests(
  load: Expression,
  rest: readonly Expression[],
  readSet: ReadSet,
): RuleTest[] | undefined {
  if (expressionNumber(load, PAYLOAD.header) === LINK_HEADER) return [PEER];
  const address = FIELDS[expressionNumber(load, PAYLOAD.offset) ?? 0];
  if (address === undefined || expressionNumber(load, PAYLOAD.header) !== NETWORK_HEADER) return undefined;
  const mask = expressionValue(
    rest.find(({ name }) => name === 'bitwise'),
    BITWISE_MASK,
  );
  const comparisons = rest.filter(({ name }) => name !== 'bitwise');
  const [spans, size] = [testedSpans(comparisons, readSet), SIZE[address.family]];
  // In a concatenation, such as `ip saddr . ip daddr`, only the last load has a test, and its keys are longer.
  if (comparisons[0] === undefined || spans.some(([first]) => first.length > size)) return [PEER];
  return [
    {
      ...address,
      isNegated: isNegated(comparisons[0]),
      ranges: spans.map((span) => rangeOf(span, size, mask)),
    },
  ];
}

/** Returns the tests of one condition of nf_tables; undefined if it is about something else. */
function testsOfCondition(
  load: Expression,
  rest: readonly Expression[],
  readSet: ReadSet,
  family: Chain['family'],
): RuleTest[] | undefined {
  if (load.name === 'payload') return addressTests(load, rest, readSet);
  if (load.name === 'ct') return connectionTests(load, rest, readSet);
  if (load.name === 'meta' && expressionNumber(load, META.key) === META.mark) return [PEER];
  if (load.name === 'match')
    return testsOfMatch(readText(load.data, MATCH.name), load.data.get(MATCH.data), family === 'ip6' ? 6 : 4);
  if (loadsDevice(load) && rest[0] !== undefined)
    return [
      { field: 'device', isNegated: isNegated(rest[0]), names: matchedDevices([load, ...rest], readSet) },
    ];
  return familyTests(load, rest, readSet);
}

function familyTests(
  load: Expression,
  rest: readonly Expression[],
  readSet: ReadSet,
): RuleTest[] | undefined {
  if (load.name !== 'meta' || expressionNumber(load, META.key) !== META.family || rest[0]?.name !== 'cmp')
    return undefined;
  // A test of the family is that of a source outside of no range. 2 is NFPROTO_IPV4.
  const isIpv4 = (testedSpans(rest, readSet)[0]?.[0][0] === 2) !== isNegated(rest[0]);
  return [{ field: 'source', family: isIpv4 ? 4 : 6, isNegated: true, ranges: [] }];
}

function combine(conditions: readonly (RuleTest[] | undefined)[]): Tests {
  const tests = conditions.flatMap((each) => each ?? []);
  return { tests, isComplete: !conditions.includes(undefined) && !tests.includes(PEER) };
}

export function nftTests(
  expressions: readonly Expression[],
  readSet: ReadSet,
  family: Chain['family'],
): Tests {
  const groups: { load: Expression; rest: Expression[] }[] = [];
  for (const expression of expressions)
    if (AFTER_LOAD.has(expression.name)) groups.at(-1)?.rest.push(expression);
    else if (!ACTIONS.has(expression.name)) groups.push({ load: expression, rest: [] });
  return combine(groups.map(({ load, rest }) => testsOfCondition(load, rest, readSet, family)));
}

/**
 * Reads struct ipt_ip or ip6t_ip6 at the start of an entry of iptables-legacy: two addresses, their masks, two devices,
 * their masks, the protocol, and flags. The last byte has a bit for each condition that is negated.
 */
export function legacyTests(
  entry: Buffer,
  family: 4 | 6,
  matches: readonly { name: string; data: Buffer }[],
): Tests {
  const size = SIZE[family];
  const protocolAt = 4 * size + 64;
  const negations = entry.readUInt8(protocolAt + (family === 4 ? 3 : 4));
  const part = (index: number): Buffer => entry.subarray(index * size, (index + 1) * size);
  const own = SIDES.flatMap((field, at): RuleTest[][] => {
    const start = 4 * size + 16 * at;
    const device = entry.toString('utf8', start, entry.indexOf(0, start));
    const ranges = [rangeOf([part(at), part(at)], size, part(2 + at))];
    return [
      device === '' ? [] : [{ field: 'device', names: [device], isNegated: (negations & (1 << at)) !== 0 }],
      part(2 + at).some(Boolean) ? [{ field, family, ranges, isNegated: (negations & (8 << at)) !== 0 }] : [],
    ];
  });
  const isOnlyFragments = family === 4 && (entry.readUInt8(protocolAt + 2) & 1) !== 0;
  const hasOthers = entry.readUInt16LE(protocolAt) !== 0 || isOnlyFragments;
  return combine([
    ...own,
    hasOthers ? undefined : [],
    ...matches.map(({ name, data }) => testsOfMatch(name, data, family)),
  ]);
}
