import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { cidrContains, parseCidr } from '../../../base/core/index.ts';
import { hostSite } from '../network/host-site.ts';
import { committed } from './enforcement.test-support.ts';
import { PolicyTooLargeError } from './map.ts';

const WEB = 300;
const [FIRST, SECOND] = ['2a00:1:2::/48', '2a00:9:9::/48'];

function withInternet(
  t: TestContext,
): ReturnType<typeof committed> & { isOpen: (address: string) => boolean } {
  const rig = committed(t);
  rig.enforcement.setSite([FIRST]);
  rig.enforcement.addIdentity(WEB, ['container:weir.egress=internet:443', 'weir:network=a']);
  const isOpen = (address: string): boolean => {
    const ranges = rig.enforcement.ranges.filter(({ cidr }) => cidrContains(parseCidr(cidr), address));
    const [narrowest] = ranges.toSorted((a, b) => parseCidr(b.cidr).length - parseCidr(a.cidr).length);
    return narrowest !== undefined && rig.hasPeer(WEB, narrowest.id);
  };
  return { ...rig, isOpen };
}

test('internet follows the prefixes of the site, also through an import', (t) => {
  const { enforcement, isOpen } = withInternet(t);
  const opened = (): boolean[] => ['2a00:1:2::5', '2a00:9:9::5', '20.0.0.1'].map(isOpen);
  assert.deepEqual(opened(), [false, true, true]);
  enforcement.setSite([SECOND]);
  assert.deepEqual(opened(), [true, false, true]);
  enforcement.apply([]);
  assert.deepEqual(opened(), [true, false, true]);
  enforcement.setSite([]);
  assert.deepEqual(opened(), [false, false, true]);
});

test('internet loses IPv6 if the map has no space for a new prefix', (t) => {
  const { enforcement, isOpen } = withInternet(t);
  enforcement.onChanging.add(({ site }) => {
    if (site.length > 0) throw Object.create(PolicyTooLargeError.prototype) as Error;
  });
  assert.throws(() => enforcement.setSite([SECOND]), PolicyTooLargeError);
  assert.deepEqual(['2a00:9:9::5', '20.0.0.1'].map(isOpen), [false, true]);
});

test('the site has all routes but the default one, and with very many only those to a link, or no prefix at all', () => {
  const route = (destination: string, gateway?: string) =>
    ({ family: 6, type: 'unicast', destination, ...(gateway && { gateway }) }) as const;
  const many = (gateway?: string) =>
    Array.from({ length: 65 }, (_, at) => route(`2a01:${at + 1}::/48`, gateway));
  const siteWith = (...routes: ReturnType<typeof route>[]) => hostSite(['2a00:1:2::1', '10.0.0.0/8'], routes);
  assert.deepEqual(siteWith(route('2a00:9:9:1::/64', 'fe80::1'), route('::/0', 'fe80::1')), [FIRST, SECOND]);
  assert.deepEqual(siteWith(route('2a00:9:9:1::/64'), ...many('fe80::1')), [FIRST, SECOND]);
  assert.deepEqual(siteWith(...many()), []);
});
