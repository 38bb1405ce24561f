import assert from 'node:assert/strict';
import test from 'node:test';
import { atOnce, countSteps } from '../../base/core/turns.test-support.ts';
import { type Named, namedBy, type SeenConnection } from '../../observe/index.ts';
import { checkPolicyLabels } from '../../policy/index.ts';
import { confirmed } from './confirmed.ts';
import { shortPeer } from './peers.ts';
import { suggestionsFor } from './suggestions.ts';

const COMPOSE = 'container:com.docker.compose';

function service(name: string, project: string, network = 'net'): Named {
  return namedBy('any', [
    `weir:network=${network}`,
    `${COMPOSE}.service=${name}`,
    `${COMPOSE}.project=${project}`,
  ]);
}

const [WEB, DB] = [service('web', 'shop'), service('db', 'shop')];

function seen(own: Named, other: Named, more: Partial<SeenConnection> = {}): SeenConnection {
  const direction = own === WEB ? 'egress' : 'ingress';
  return {
    ...own,
    other,
    peer: shortPeer(other, own),
    direction,
    protocol: 6,
    port: 80,
    lastSeen: 0,
    ...more,
  };
}

test('a peer is named with its project where the name alone would select others', () => {
  const egressWith = (running: Named[]): string[] | undefined =>
    atOnce(suggestionsFor)([seen(WEB, DB)], { running })[0]?.egress;
  assert.deepEqual(egressWith([DB, service('db', 'blog', 'other')]), ['db:80']);
  assert.deepEqual(egressWith([service('db', 'blog')]), ['db@shop:80']);
  assert.deepEqual(egressWith([{ ...service('store', 'blog'), containerName: 'db' }]), ['db@shop:80']);
});

test('a peer on another network does not open that whole network', () => {
  const [found] = atOnce(suggestionsFor)([seen(WEB, service('db', 'shop', 'back'))]);
  assert.deepEqual(found?.egress, ['weir:network=back+db@shop:80']);
  checkPolicyLabels({ 'weir.egress': `${found.egress.join()}, weir:network=back+weir:name=db:80` });
  assert.deepEqual(found.rule['egress'], [
    {
      toEndpoints: [{ matchLabels: { ...DB.selector, 'weir:network': 'back' } }],
      toPorts: [{ ports: [{ port: '80', protocol: 'TCP' }] }],
    },
  ]);
});

test("a request with an error counts only if the server's host had no rules on requests", () => {
  const failed = { isUnconfirmed: true as const, requests: { http: [{ path: '/a' }] } };
  const [ofClient, arrived] = [[seen(WEB, DB, failed), seen(DB, WEB, failed)], seen(DB, WEB)];
  assert.equal(atOnce(confirmed)([...ofClient, arrived], []).length, 3);
  assert.deepEqual(atOnce(confirmed)([...ofClient, seen(WEB, DB)], [arrived]), []);
});

test("a datagram counts only if the server's host has let it in", () => {
  const sent = seen(WEB, DB, { protocol: 17, isUnconfirmed: true });
  const arrived = seen(DB, WEB, { protocol: 17 });
  assert.deepEqual(atOnce(confirmed)([sent], []), []);
  assert.deepEqual(atOnce(confirmed)([sent, arrived], []), [sent, arrived]);
});

test('the suggestions for many services take a step for each, between which other work can run', () => {
  const all = Array.from({ length: 200 }, (_, at) => seen(service(`web${at}`, 'shop'), DB));
  const { result, steps } = countSteps(suggestionsFor(all));
  assert.deepEqual(
    [result.length, steps >= 200, countSteps(confirmed(all, [])).steps > 0],
    [200, true, true],
  );
});
