import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '../../base/core/turns.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { isWritable, type Named, namedBy } from '../../observe/index.ts';
import { parsePolicy } from '../../policy/index.ts';
import { confirmed } from './confirmed.ts';
import { shortPeer } from './peers.ts';
import { suggestionsFor } from './suggestions.ts';

function service(name: string, project: string, ...others: string[]): Named {
  const labels = [
    `container:com.docker.compose.service=${name}`,
    `container:com.docker.compose.project=${project}`,
  ];
  return namedBy('one', [...labels, 'weir:network=shop', ...others]);
}

const WEB = service('web', 'shop');
const OF_US = service('api', 'shop', 'weir:cluster=us');

function suggestionFor(other: Named, running: Named[] = []): api.PolicySuggestion | undefined {
  const seen = { ...WEB, other, peer: shortPeer(other, WEB), protocol: 17, port: 53, lastSeen: 0 };
  const isUnconfirmed = other.cluster === undefined ? {} : { isUnconfirmed: true as const };
  return atOnce(suggestionsFor)(atOnce(confirmed)([{ ...seen, ...isUnconfirmed, direction: 'egress' }], []), {
    running,
  })[0];
}

function selectorsFor(other: Named): unknown {
  return parsePolicy(JSON.stringify([suggestionFor(other)?.rule]), 'suggested')[0]?.egress?.[0]?.toEndpoints;
}

test('a container of another cluster is suggested with that cluster', () => {
  assert.deepEqual(suggestionFor(OF_US, [service('api', 'shop')])?.egress, [
    'api@us:53/tcp',
    'api@us:53/udp',
  ]);
  assert.deepEqual(selectorsFor(OF_US), [{ matchLabels: { ...OF_US.selector, 'weir:cluster': 'us' } }]);
});

test('a suggestion does not also allow a project with the name of the cluster', () => {
  assert.deepEqual(suggestionFor(OF_US, [service('api', 'us')])?.egress, [
    'weir:cluster=us+api@shop:53/tcp',
    'weir:cluster=us+api@shop:53/udp',
  ]);
});

test('the rule for a service of a project does not name a cluster', () => {
  const own = service('api', 'us');
  assert.deepEqual(selectorsFor(own), [{ matchLabels: own.selector }]);
});

test('names that another cluster has chosen add no peers to a suggestion', () => {
  assert.deepEqual(suggestionFor(service('x, world, y', 'shop', 'weir:cluster=us'))?.egress, [
    'one@us:53/tcp',
    'one@us:53/udp',
  ]);
  assert.equal(isWritable(namedBy('x, all, y', ['weir:cluster=us'])), false);
});
