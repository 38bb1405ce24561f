import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TCP } from '../../base/core/index.ts';
import type { Rule } from '../../policy/index.ts';
import { verdictsFor } from './verdicts.test-support.ts';

const WEB = { id: 256, labels: ['weir:network=shop'] };

function clientsOf(rule: Partial<Rule>, containers = [WEB]): string {
  const verdicts = verdictsFor(WEB.labels, rule, containers);
  const { openTo, except } = verdicts.clientsOf(WEB, { protocol: TCP, port: 80 }, 4);
  return [...openTo, ...except.map((each) => `-${each}`)].join(' ');
}

test('the clients of a port are the ranges of its family whose verdict differs from that of the range around them', () => {
  const ingress = [{ fromCIDR: ['10.0.0.0/8', '10.1.2.0/24', '2001:db8::/32'] }];
  assert.equal(clientsOf({ ingress }), '10.0.0.0/8');
  assert.equal(
    clientsOf({ ingress, ingressDeny: [{ fromCIDR: ['10.9.0.0/16'] }] }),
    '10.0.0.0/8 -10.9.0.0/16',
  );
  assert.equal(
    clientsOf({ ingress: [{ fromCIDR: ['10.0.0.0/8', '192.0.2.0/24'] }] }),
    '192.0.2.0/24 10.0.0.0/8',
  );
});

test('a port for all addresses names what is left out, and what is allowed again within that', () => {
  const fromCIDRSet = [{ cidr: '0.0.0.0/0', except: ['10.0.0.0/8'] }, { cidr: '10.1.0.0/16' }];
  assert.equal(clientsOf({ ingress: [{ fromCIDRSet }] }), 'all 10.1.0.0/16 -10.0.0.0/8 -host');
});

test('containers are among the clients only if the rules admit one of them', () => {
  const ingress = [{ fromEndpoints: [{ matchLabels: { app: 'proxy' } }] }];
  assert.equal(clientsOf({ ingress }), '');
  assert.equal(
    clientsOf({ ingress }, [WEB, { id: 257, labels: [...WEB.labels, 'container:app=proxy'] }]),
    'containers',
  );
});

test('containers are among the clients if a rule admits all peers on that port, and denies the world', () => {
  const rule = (port: string): Partial<Rule> => ({
    ingress: [{ toPorts: [{ ports: [{ port, protocol: 'TCP' }] }] }],
    ingressDeny: [{ fromEntities: ['world', 'host', 'remote-node'] }],
  });
  assert.deepEqual([clientsOf(rule('80')), clientsOf(rule('81'))], ['containers', '']);
});

test('containers are among the clients if only the default isolation admits them', () => {
  const ingressDeny: Rule['ingressDeny'] = [
    { fromEntities: ['all'], toPorts: [{ ports: [{ port: '22', protocol: 'UDP' }] }] },
    { fromEntities: ['world', 'host', 'remote-node'] },
  ];
  assert.equal(clientsOf({ ingressDeny, enableDefaultDeny: { ingress: false } }), 'containers');
});

test('a denial of all peers cuts a container off only if it is for all ports', () => {
  const deniesAll = (item: object): boolean =>
    verdictsFor(WEB.labels, { ingressDeny: [{ fromEntities: ['all'], ...item }] }).deniesAll(WEB, 'ingress');
  assert.deepEqual(
    [deniesAll({}), deniesAll({ toPorts: [{ ports: [{ port: '22', protocol: 'TCP' }] }] })],
    [true, false],
  );
});

test('a denial of all egress does not cut the ingress off', () => {
  const verdicts = verdictsFor(WEB.labels, { egressDeny: [{ toEntities: ['all'] }] });
  assert.deepEqual([verdicts.deniesAll(WEB, 'egress'), verdicts.deniesAll(WEB, 'ingress')], [true, false]);
});

test('a port that is open to all names no exception for the host', () => {
  assert.equal(clientsOf({ ingress: [{ fromEntities: ['all'] }] }), 'all');
});

test('egress is open if all names are allowed on all ports, and not for one range or one port', () => {
  const anyName = { toFQDNs: [{ matchPattern: '*' }] };
  const https = { toPorts: [{ ports: [{ port: '443', protocol: 'TCP' as const }] }] };
  const isOpen = (rule: Partial<Rule>, direction: 'ingress' | 'egress' = 'egress'): boolean =>
    verdictsFor(WEB.labels, rule).allowsAll(WEB, direction);
  assert.equal(isOpen({ egress: [anyName] }), true);
  assert.equal(isOpen({ egress: [anyName], ingress: [{}] }, 'ingress'), false);
  assert.equal(isOpen({ egress: [{ ...anyName, ...https }] }), false);
  assert.equal(isOpen({ egress: [anyName], egressDeny: [{ toEntities: ['world'], ...https }] }), false);
  assert.equal(isOpen({ egress: [{ toCIDR: ['10.0.0.0/8'] }] }), false);
});
