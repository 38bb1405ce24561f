import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../base/core/index.ts';
import { PROJECT_LABEL, SERVICE_LABELS, STACK_LABEL } from '../../policy/index.ts';
import type { SeenConnection } from '../seen-connection.ts';
import { clientInKey, endOfNamed, endOfPeer, endText, parseEnd } from './edge-key.ts';
import { named } from './history.test-support.ts';
import { requestPatterns } from './history.ts';

const [COMPOSE, SWARM] = SERVICE_LABELS;
const container = (name: string, more = {}): api.EdgeEnd => ({ kind: 'container', name, ...more });
const service = (name: string, more = {}): api.EdgeEnd => ({ kind: 'service', name, ...more });
const SHOP = { project: 'shop' };

test('the end of a flow is its service, else its container by any known name, else nothing', () => {
  const ofCompose = [`${COMPOSE}=shop_web`, `${PROJECT_LABEL}=shop`];
  const ofSwarm = [`${SWARM}=stack_api`, `${STACK_LABEL}=stack`];
  const lastContainer = { name: 'old', stoppedAt: '' };
  const cases: [Partial<api.FlowPeer>, api.EdgeEnd?][] = [
    [{ labels: ofCompose, containerName: 'a' }, service('shop_web', SHOP)],
    [{ labels: [...ofCompose, ...ofSwarm] }, service('shop_web', SHOP)],
    [{ labels: ofSwarm }, service('api', { project: 'stack' })],
    [{ labels: [`${SWARM}=api`] }, service('api')],
    [{ labels: ['k8s:weir.workload=web', 'k8s:io.kubernetes.pod.namespace=shop'] }, service('web', SHOP)],
    [{ labels: ['k8s:weir.workload=web', `${PROJECT_LABEL}=shop`] }, service('web', SHOP)],
    [{ labels: ofCompose, cluster: 'east' }, service('shop_web', { ...SHOP, cluster: 'east' })],
    [{ containerName: 'a', serviceName: 'b', lastContainer }, container('a')],
    [{ containerName: 'a', cluster: 'east' }, container('a', { cluster: 'east' })],
    [{ containerName: 'shop/pod' }, container('pod', SHOP)],
    [{ serviceName: 'b', lastContainer }, container('b')],
    [{ lastContainer }, container('old')],
    [{ labels: ['container:a=b', 'weir:network=shop'] }, container('10.0.0.1')],
    [{ labels: ['reserved:init'] }, container('10.0.0.1')],
    [{ labels: ['reserved:world'] }],
  ];
  for (const [peer, expected] of [...cases, ...cases]) {
    const end = endOfPeer({ ip: '10.0.0.1', identity: 300, labels: [], ...peer });
    assert.deepEqual(end && parseEnd(end), expected, JSON.stringify(peer));
  }
});

test('the end of a kept connection is the same as that of its flows', () => {
  const inShop = { ...named('shop_web'), isService: true, ...SHOP };
  assert.deepEqual(
    [inShop, { ...inShop, selector: { [STACK_LABEL]: 'shop' } }, { ...named('a'), cluster: 'east' }]
      .map(endOfNamed)
      .map(parseEnd),
    [service('shop_web', SHOP), service('web', SHOP), container('a', { cluster: 'east' })],
  );
});

test('kept requests belong to the edge from their client to their server, once between containers', () => {
  const requests = { http: [{ method: 'GET', path: '/a' }] };
  const edgesOf = (change: Partial<SeenConnection>): string[] => {
    const seen = { ...named('own'), peer: 'x', protocol: 6, port: 80, lastSeen: 0, requests };
    return requestPatterns([{ ...seen, direction: 'egress', ...change }], 'one').map(
      ([link, texts]) => `${link.replace(/\s/g, ' ')}: ${texts.join()}`,
    );
  };
  const cases: [Partial<SeenConnection>, string?][] = [
    [{ other: named('web') }, 'container own container web'],
    [{ other: named('web'), direction: 'ingress' }],
    [{ peer: 'world', direction: 'ingress' }, 'outside world container own'],
    [{ peer: 'host' }, 'container own host one'],
    [{ peer: '[2001:db8::1]' }, 'container own outside 2001:db8::1'],
    [{ peer: '192.0.2.1', serverName: 'a.example' }, 'container own outside a.example'],
  ];
  for (const [change, ends] of cases)
    assert.deepEqual(edgesOf(change), ends === undefined ? [] : [`${ends} TCP 80: GET /a`]);
});

test('an empty project stays, and a key with only a client has that client', () => {
  const end = container('a', { project: '' });
  assert.deepEqual([parseEnd(endText(end)), clientInKey(endText(end))], [end, endText(end)]);
});

test('the labels that the flows of a container share are searched once', () => {
  let reads = 0;
  const labels = new Proxy([`${COMPOSE}=web`], { get: (all, key) => (reads++, Reflect.get(all, key)) });
  const peer = { ip: '10.0.0.1', identity: 300, labels };
  const [first, before] = [endOfPeer(peer), reads];
  assert.deepEqual([endOfPeer(peer), reads], [first, before]);
});
