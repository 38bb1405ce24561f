import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketchOf } from '../../base/core/sketch.test-support.ts';
import type { Endpoint, Owner } from '../../network/datapath/index.ts';
import { Replicas, type ReplicasOptions } from './replicas.ts';

const REMOTE: Record<string, string[]> = {
  'api.shop': ['10.0.1.1', '10.0.2.1'],
  'db.shop': ['10.0.1.2', 'fd00::2'],
  'lost.shop': [],
};
const CLIENT = sketchOf<Owner>({ containerId: 'web', groups: [7] });

function endpoint(name: string, networkId: string, address: string): Endpoint {
  return sketchOf<Endpoint>({
    networkId,
    addresses: [address],
    owner: { containerId: name, containerName: name },
  });
}

const endpoints = [
  endpoint('web', 'shop', '10.0.0.1'),
  endpoint('api-1', 'shop', '10.0.0.2'),
  endpoint('api-2', 'local', '10.1.0.2'),
];

function open({ services = [] as string[], outside = [] as string[] } = {}): Replicas {
  return new Replicas(
    sketchOf<ReplicasOptions>({
      datapath: {
        endpoints: { list: () => endpoints },
        overlay: {
          list: () => new Map(['10.0.1.2', 'fd00::2', '10.9.0.2'].map((at) => [at, { name: 'DB' }])) as never,
        },
      },
      nameMap: {
        replicasOf: (name: string) => REMOTE[name],
        hasService: (name: string) => services.includes(name),
        isUsedBy: () => true,
        ofMesh: () => undefined,
      },
      runtime: { aliasesOf: (id: string) => (id.startsWith('api') ? ['API'] : []) },
      files: {
        resolvesOutside: (_: string, name: string) => outside.includes(name),
      },
      networks: { find: (id: string) => ({ name: id, group: 7, isSpanned: id === 'shop' }) as never },
    }),
  );
}

test('joins the replicas of this host on the same network with those of other hosts', () => {
  for (const name of ['api', 'api.shop'])
    assert.deepEqual(open().of(CLIENT, name), ['10.0.0.2', '10.0.1.1', '10.0.2.1']);
  assert.deepEqual(open().of(CLIENT, 'lost'), []);
});

test('leaves names that no other host has to Docker', () => {
  for (const name of ['api-1', 'api.local', 'example.com', ''])
    assert.equal(open().of(CLIENT, name), undefined);
});

test('only containers on a network of the cluster get its replicas', () => {
  assert.deepEqual([...open().clients(endpoints)], ['web', 'api-1']);
  assert.equal(open().of({ ...CLIENT, containerId: 'api-2' }, 'api'), undefined);
});

test('a service keeps its name unless a container of this host has it', () => {
  const replicas = open({ services: ['api', 'db'] });
  assert.equal(replicas.of(CLIENT, 'db'), undefined);
  assert.equal(replicas.of(CLIENT, 'api')?.length, 3);
});

test('a link or a container on another network keeps its name', () => {
  assert.equal(open({ outside: ['db'] }).of(CLIENT, 'db'), undefined);
});

test("a reverse lookup names a container of another host, but only on the client's networks", () => {
  const ipv6 = `2.${'0.'.repeat(29)}d.f.ip6.arpa`;
  for (const name of ['2.1.0.10.in-addr.arpa', ipv6]) assert.equal(open().nameAt(CLIENT, name), 'DB.shop');
  for (const name of ['2.0.9.10.in-addr.arpa', '1.0.10.in-addr.arpa', 'f.ip6.arpa', 'db'])
    assert.equal(open().nameAt(CLIENT, name), undefined, name);
  assert.equal(open().nameAt({ ...CLIENT, containerId: 'api-2' }, ipv6), undefined);
});
