/** Generates the labels, imports and settings of a container, in the whole language. */
import * as fc from '../../base/core/random.test-support.ts';
import { checkDenials } from '../declared/egress-deny.ts';
import { validItem } from '../declared/item-spelling.ts';
import * as random from './random-policy.test-support.ts';
import type { Setup } from './reach.test-support.ts';

export const ONLY_LABELS = 'weir:only-labels=true';
const PEERS = ['world', 'all', 'host', 'db', 'role=a', '10.0.0.0/8', '203.0.113.0/24', '169.254.169.254'];
const NAMES = ['a.io', 'api.a.io', 'b.io', '*.a.io', '**.io', '*'];
const PORTS = [':443', ':443', ':80', ':8443', ':22', ':53', ':80-443'];
const REQUESTS = [' GET', ' /a', ' PUT /b', ' /a tool x', ' /b tool y', ' produce t'];

const maybe = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(value, { nil: undefined, freq: 2 });
const listOf = (item: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  fc.array(item, { minLength: 1, maxLength: 4 }).map((items) => items.join(', '));
const label = (key: string, value: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  value.map((text) => `${key}=${text}`);

function itemOf(peers: string[]): fc.Arbitrary<string> {
  return fc
    .tuple(fc.constantFrom(...peers), fc.constantFrom('', '', ...PORTS), maybe(fc.constantFrom(...REQUESTS)))
    .map(([peer, port, request = '']) => peer + port + (port && request))
    .filter((item) => validItem(item) !== undefined);
}

function isDenial(item: string): boolean {
  try {
    checkDenials(item);
    return true;
  } catch {
    return false;
  }
}

const item = itemOf([...NAMES, ...NAMES, ...PEERS]);
export const egress = listOf(
  fc.oneof({ weight: 8, arbitrary: item }, fc.constantFrom('* learn', '@tool', 'none')),
);
const ingress = listOf(itemOf(PEERS));
export const denial = label('weir:egress-deny', listOf(item.filter(isDenial)));
export const inspection = label(
  'weir:inspect',
  fc.constantFrom('all', 'all', 'all except b.io', 'all except api.a.io', 'all except *.a.io,a.io'),
);
export const limit = fc.oneof(
  { weight: 3, arbitrary: label('weir:image-egress', egress) },
  label('weir:guest-egress', egress),
  label('weir:image-ingress', ingress),
  label('weir:guest-ingress', ingress),
);
const LABELS: fc.Arbitrary<string | (string | undefined)[]>[] = [
  // Without a list, the entries of `weir allow` would rest until any rule turns on default deny.
  fc.tuple(label('container:weir.egress', egress), maybe(fc.constant('weir:allow=1'))),
  label('container:weir.ingress', ingress),
  ...[ONLY_LABELS, 'weir:secret=key', 'container:role=a'].map((text) => fc.constant(text)),
  // A denied request on the host's port 53 makes that HTTP, until any rule on names gives DNS to the agent.
  denial.filter((text) => !text.includes('host:53 ')),
  inspection,
  limit,
];

export const setups: fc.Arbitrary<Setup> = fc.record({
  labels: fc.tuple(...LABELS.map(maybe)).map((all) => all.flat().filter((each) => each !== undefined)),
  imported: fc.oneof(fc.constant([]), random.wholeRules),
  allows: fc.array(item, { maxLength: 2 }),
  network: maybe(maybe(egress)),
  mode: fc.constantFrom('on', 'on', 'on', 'narrow', 'off'),
  policyMode: fc.constantFrom('default', 'default', 'default', 'always'),
  checksServerNames: fc.constantFrom(true, true, false),
  sharesFilters: fc.boolean(),
});
