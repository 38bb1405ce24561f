import assert from 'node:assert/strict';
import test from 'node:test';
import { atOnce } from '../../base/core/turns.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { namedBy, type SeenConnection } from '../../observe/index.ts';
import { LookupFlows } from './lookup-flows.ts';
import { suggestionsFor } from './suggestions.ts';

const labels = ['weir:network=shop'];
const [WEB, DNS] = [namedBy('web', labels), namedBy('dns', labels)];
const [HOST, SERVER] = ['192.0.2.1', '10.0.0.53'];
const NOW = 1_000_000;

const egress = (peer: string, port: number, rest: Partial<SeenConnection> = {}): SeenConnection => ({
  ...WEB,
  direction: 'egress',
  protocol: port === 53 ? 17 : 6,
  peer,
  port,
  lastSeen: NOW,
  ...rest,
});
const QUERIES: SeenConnection[] = [
  egress('dns', 53, { other: DNS }),
  { ...DNS, direction: 'ingress', protocol: 17, port: 53, peer: 'web', other: WEB, lastSeen: NOW },
];

/** Suggests rules for connections, and for answers in the form `NAME ADDRESS [SERVER]`, whose records it adds to `seen`. */
function suggest(seen: SeenConnection[], answers: string[]): Record<string, api.PolicySuggestion> {
  const flows = new LookupFlows({
    isContainer: (address) => address.startsWith('10.'),
    isHost: (address) => address === HOST,
    serversOf: () => [SERVER],
    store: (entry) => seen.push(entry),
  });
  for (const [query = '', address = '', ip = SERVER] of answers.map((answer) => answer.split(' '))) {
    const source = { ip: '10.0.0.2', identity: 256, labels, containerName: 'web' };
    const destination = { ip, identity: 257, labels, ...(ip === SERVER && { containerName: 'dns' }) };
    flows.add({ source, destination, dns: { query, type: 'A', rcode: 0, addresses: [address] } }, NOW);
  }
  const found = atOnce(suggestionsFor)(seen, { lookups: flows.lookedUp.since(0) });
  return Object.fromEntries(found.map((each) => [each.name, each]));
}

const ANSWERS = [
  'api.example 198.51.100.1',
  `public.example ${HOST}`,
  'app.lan 10.0.0.9',
  'mx.example 198.51.100.2',
];

test('beside a DNS name, a suggestion keeps the other names that were looked up, and lets the host ask the server', () => {
  const { web, dns } = suggest([...QUERIES, egress('api.example', 443)], ANSWERS);
  assert.deepEqual(web?.egress, [
    'api.example:443',
    'app.lan:53/udp',
    'mx.example:53/udp',
    'public.example:53/udp',
  ]);
  assert.deepEqual(dns?.ingress, ['host:53/tcp', 'host:53/udp', 'web:53/tcp', 'web:53/udp']);
});

test('a container that asks another container than its DNS server gets a note', () => {
  const { web } = suggest([egress('api.example', 443)], ['api.example 198.51.100.1 10.0.0.54']);
  assert.match(web!.notes!.join(), /^it has asked 10\.0\.0\.54,/);
});

test('without a DNS name among its connections, a container may ask its server for every name, and needs no note', () => {
  const { web, dns } = suggest([...QUERIES], ANSWERS);
  assert.deepEqual(
    [web?.egress, web?.notes, dns?.ingress],
    [['dns:53/tcp', 'dns:53/udp'], undefined, ['web:53/tcp', 'web:53/udp']],
  );
});

test('a container cannot fill the history with names that lead to this host', () => {
  const history: SeenConnection[] = [];
  suggest(
    history,
    Array.from({ length: 100 }, (_, at) => `n${at}.example ${HOST}`),
  );
  assert.equal(history.length, 32);
});
