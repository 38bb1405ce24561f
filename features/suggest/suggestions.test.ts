import assert from 'node:assert/strict';
import test from 'node:test';
import { atOnce } from '../../base/core/turns.test-support.ts';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import { RESERVED } from '../../base/identity/index.ts';
import type { Endpoint } from '../../network/datapath/index.ts';
import { type ConnectionEnds, type FlowEvent, namedBy, type SeenConnection } from '../../observe/index.ts';
import { withAllNames } from './end-names.ts';
import { endNameSources } from './end-names.ts';
import { nameEnds, endsOfQuery } from './ends.ts';
import type { NameSources } from './sources.ts';
import { suggestionsFor } from './suggestions.ts';

const SERVICE = 'container:com.docker.compose.service=';
const API = namedBy('shop_api_1', ['weir:network=shop', `${SERVICE}api`]);

function endpoint(endpointId: number, address: string, containerName: string, ...labels: string[]): Endpoint {
  const owner = { containerId: containerName, containerName, labels: ['weir:network=shop', ...labels] };
  return { endpointId, addresses: [address], owner } as object as Endpoint;
}

const names = {
  endpoints: () => [
    endpoint(1, '10.0.0.1', 'shop_api_1', `${SERVICE}api`),
    endpoint(2, '10.0.0.2', 'bot'),
    endpoint(4, '10.0.0.5', 'my.db'),
    endpoint(3, '10.0.0.4', ''),
  ],
  remote: (address: string) =>
    address === '10.0.0.3' ? { name: 'db', labels: ['weir:network=shop'] } : undefined,
  nameOf: (address: string) => (address === '198.51.100.1' ? 'api.example.com' : undefined),
  filtersOf: () => [],
};

function ends(direction: 'ingress' | 'egress', change: Partial<FlowEvent>): ConnectionEnds | undefined {
  const event = { sourceEndpoint: 1, destinationEndpoint: 1, sourceIdentity: 2, destinationIdentity: 2 };
  return nameEnds(names, { ...event, ...change } as FlowEvent, direction);
}

test('finds names for both ends that are valid in rules', () => {
  const peers = ['10.0.0.2', '10.0.0.3', '198.51.100.1', '198.51.100.2', 'fd00::9'];
  assert.deepEqual(
    peers.map((destination) => ends('egress', { destination })?.peer),
    ['bot', 'db', '198.51.100.1', '198.51.100.2', '[fd00::9]'],
  );
  assert.equal(ends('egress', { destination: '198.51.100.1' })?.resolved?.name, 'api.example.com');
  assert.equal(ends('ingress', { source: '198.51.100.1' })?.peer, 'world');
  assert.equal(ends('ingress', { source: '10.0.0.254', sourceIdentity: 1 })?.peer, 'host');
  assert.deepEqual(ends('ingress', { source: '10.0.0.1' }), {
    ...{ ...API, peer: 'api', other: API },
  });
  assert.equal(ends('ingress', { source: '10.0.0.99', sourceIdentity: 300 }), undefined, 'has ended');
  for (const unknown of [3, 9])
    assert.equal(ends('egress', { sourceEndpoint: unknown, destination: '10.0.0.1' }), undefined);
});

test('suggests one rule for each service, for which the labels are valid', () => {
  const seen = (change: Partial<SeenConnection>): SeenConnection => ({
    ...{ ...API, peer: 'db', direction: 'egress' },
    ...{ protocol: 6, port: 5432, lastSeen: 0, ...change },
  });
  const all = [
    seen({}),
    seen({ peer: 'api.example.com', port: 443 }),
    seen({ peer: '192.0.2.53', port: 53, protocol: 17 }),
    seen({ direction: 'ingress', peer: 'world', port: 80 }),
    seen({ ...namedBy('bot', ['weir:network=lab']), peer: '192.0.2.53', port: 53, protocol: 17 }),
  ];
  const suggestions = atOnce(suggestionsFor)(all);
  assert.deepEqual(
    suggestions.map(({ name, ingress, egress }) => [name, ingress, egress]),
    [
      ['api', ['world:80'], ['api.example.com:443', 'db:5432']],
      ['bot', [], ['192.0.2.53:53/tcp', '192.0.2.53:53/udp']],
    ],
  );
  assert.deepEqual(suggestions[1]?.rule, {
    labels: ['suggested=bot', 'container=bot'],
    endpointSelector: { matchLabels: { 'weir:name': 'bot' } },
    ingress: [{ fromEntities: ['none'] }],
    egress: ['TCP', 'UDP'].map((protocol) => ({
      toCIDR: ['192.0.2.53/32'],
      toPorts: [{ ports: [{ port: '53', protocol }] }],
    })),
  });
  assert.deepEqual(
    atOnce(suggestionsFor)(all, { network: 'lab' }).map(({ name }) => name),
    ['bot'],
  );
});

test('distinguishes a service and a container with the same name', () => {
  const seen: SeenConnection = {
    ...{ ...API, peer: 'db', direction: 'egress' },
    ...{ protocol: 6, port: 5432, lastSeen: 0 },
  };
  const suggestions = atOnce(suggestionsFor)([seen, { ...seen, isService: false, port: 80 }]);
  assert.deepEqual(suggestions.map(({ egress }) => egress.join()).toSorted(), ['db:5432', 'db:80']);
});

test('suggests all names that a container has resolved to an address, and a label for a container with a dot', () => {
  const address = '198.51.100.1';
  const seen = [address, '10.0.0.5'].map((destination): SeenConnection => ({
    ...ends('egress', { sourceEndpoint: 2, destination })!,
    ...{ protocol: 6, port: 443, lastSeen: 0 },
    direction: 'egress',
  }));
  const learned = Object.entries({ 'other.test': 'other', 'a.test': 'bot', 'b.test': 'bot' }).map(
    ([name, container]) => ({ name, container, address }),
  );
  assert.deepEqual(atOnce(suggestionsFor)(seen.flatMap(withAllNames(learned)))[0]?.egress, [
    'a.test:443',
    'api.example.com:443', // This is the connection's own name, which the list no longer has.
    'b.test:443',
    'weir:name=my.db:443',
  ]);
});

test('rules select the services of one project or stack, also those without connections', () => {
  const named = (...labels: string[]) =>
    namedBy('any', ['weir:network=shop', ...labels.map((each) => `container:com.docker.${each}`)]);
  const seen = {
    ...named('compose.service=db', 'compose.project=shop'),
    peer: 'api',
    protocol: 6,
    port: 80,
    lastSeen: 0,
  };
  const idle = [
    named('compose.service=db', 'compose.project=blog'),
    named('swarm.service.name=st_web', 'stack.namespace=st'),
  ];
  const found = atOnce(suggestionsFor)([{ ...seen, direction: 'ingress' }], {
    network: 'shop',
    running: idle,
  });
  assert.deepEqual(
    found.map(({ project, name, ingress }) => `${project} ${name} ${ingress.join()}`).toSorted(),
    ['blog db ', 'shop db api:80', 'st web '],
  );
  assert.deepEqual(found[2]?.rule['endpointSelector'], {
    matchLabels: {
      'container:com.docker.swarm.service.name': 'st_web',
      'container:com.docker.stack.namespace': 'st',
    },
  });
});

test('a peer on another network is named by that network', () => {
  const remote = () => ({ name: 'db', labels: ['weir:network=back'] });
  const event = { sourceEndpoint: 1, destination: '10.0.1.2' } as FlowEvent;
  assert.equal(nameEnds({ ...names, remote }, event, 'egress')?.peer, 'weir:network=back');
});

test('suggests the address instead of a resolved name that a label would read as something else', () => {
  const address = '198.51.100.1';
  const crafted = ['a,all,b.example', "k='$(id)'.example", 'x!.example', '*.example', 'all', '10.0.0.1'];
  for (const name of [...crafted, '1.2', 'web.weir', 'host.docker.internal', 'a.example:22']) {
    const event = { sourceEndpoint: 2, destination: address, destinationIdentity: 2 } as FlowEvent;
    const found = nameEnds({ ...names, nameOf: () => name }, event, 'egress')!;
    const seen = [{ ...found, direction: 'egress' as const, protocol: 6, port: 443, lastSeen: 0 }];
    const [suggestion] = atOnce(suggestionsFor)(
      seen.flatMap(withAllNames([{ name, address, container: 'bot' }])),
    );
    assert.deepEqual(suggestion?.egress, [`${address}:443`], name);
  }
});

test('does not suggest a name that only another container has resolved', () => {
  const event = { sourceEndpoint: 2, destination: '198.51.100.1', destinationIdentity: 2 } as FlowEvent;
  const named = ['bot', 'other'].map((resolver) => {
    const sources = sketchOf<NameSources>({
      datapath: {
        endpoints: { list: names.endpoints },
        overlay: { list: () => new Map() },
        enforcement: {
          named: {
            namesOf: (_, container = resolver) => (container === resolver ? ['api.example.com'] : []),
          },
        },
      },
      connections: { resolved: { namesOf: () => [] } },
    });
    return nameEnds(endNameSources(sources), event, 'egress')?.resolved?.name;
  });
  assert.deepEqual(named, ['api.example.com', undefined]);
});

test('suggests a host together with the name by which a container has reached it', () => {
  const address = '192.0.2.1';
  const egress = [RESERVED.host, RESERVED['remote-node']].map((destinationIdentity) => {
    const found = ends('egress', { sourceEndpoint: 2, destination: address, destinationIdentity })!;
    const seen = [{ ...found, direction: 'egress' as const, protocol: 6, port: 80, lastSeen: 0 }];
    return atOnce(suggestionsFor)(
      seen.flatMap(withAllNames([{ name: 'my.example', address, container: 'bot' }])),
    )[0]?.egress;
  });
  assert.deepEqual(egress, [
    ['host:80', 'my.example:80'],
    ['192.0.2.1:80', 'my.example:80'],
  ]);
});

test('suggests rules for both ends of a DNS query that the agent has forwarded', () => {
  const suggested = (address: string, identity: number): string[] => {
    const found = endsOfQuery(names, endpoint(2, '10.0.0.2', 'bot'), { address, identity });
    const seen = found.map((each) => ({ ...each, protocol: 17, port: 53, lastSeen: 0 }));
    return atOnce(suggestionsFor)(seen.flatMap(withAllNames([]))).map(
      ({ name, ingress, egress }) => `${name} <${ingress.join()} >${egress.join()}`,
    );
  };
  assert.deepEqual(suggested('10.0.0.3', 300), ['bot < >db:53/tcp,db:53/udp', 'db <bot:53/tcp,bot:53/udp >']);
  assert.deepEqual(suggested('198.51.100.1', 2), ['bot < >198.51.100.1:53/tcp,198.51.100.1:53/udp']);
});

test('a peer with a generated name is left out once it has ended, and a note says so', () => {
  const [db, ended, live] = ['db', 'busy_burnell', 'zen_kilby'].map((name) =>
    namedBy(name, ['weir:network=shop']),
  );
  const seen = [ended!, live!].flatMap((other) => [
    {
      ...db!,
      peer: other.subject,
      other,
      direction: 'ingress' as const,
      protocol: 6,
      port: 5432,
      lastSeen: 1,
    },
    { ...other, peer: 'db', other: db!, direction: 'egress' as const, protocol: 6, port: 5432, lastSeen: 1 },
  ]);
  const found = atOnce(suggestionsFor)(seen, { running: [db!, live!] });
  assert.deepEqual(
    found.map(({ name, ingress }) => [name, ingress]),
    [
      ['db', ['zen_kilby:5432']],
      ['zen_kilby', []],
    ],
  );
  assert.match(found[0]?.notes?.join() ?? '', /^busy_burnell had names that Docker has generated/);
});
