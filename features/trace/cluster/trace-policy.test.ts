import assert from 'node:assert/strict';
import test from 'node:test';
import type { api } from '../../../base/core/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import type { HostEndpoints } from '../../../network/index.ts';
import type { End } from './ends.ts';
import { pairEnds } from './trace-policy.ts';

const one: HostEndpoints = { node: 'one', endpoints: [], spanned: ['shop', 'blog'] };
const two = { ...one, node: 'two' };

function end(host: HostEndpoints, containerName: string, network: string, id = 300): End {
  return {
    host,
    endpoints: [
      sketchOf<api.Endpoint>({ containerName, network, identity: { id }, policy: { audit: false } }),
    ],
  };
}

function names(sources: End[], destinations: End[]): string[] {
  return pairEnds(sources, destinations).map(({ source, destination }) =>
    [source, destination].map((each) => each?.endpoints[0].containerName ?? '-').join(' '),
  );
}

test('replicas count once on each host', () => {
  const replicas = [end(one, 'db1', 'shop'), end(one, 'db2', 'shop'), end(two, 'db3', 'shop')];
  assert.deepEqual(names([], replicas), ['- db2', '- db3']);
});

test('pairs without a common network count only if there are no others', () => {
  const [web, db, far] = [end(one, 'web', 'shop'), end(two, 'db', 'shop'), end(two, 'far', 'blog')];
  assert.deepEqual(names([web], [far, db]), ['web db']);
  assert.deepEqual(names([web], [far]), ['web far']);
});

test('networks of two hosts are not connected by having the same name', () => {
  assert.throws(
    () => pairEnds([end(one, 'web', 'app')], [end(two, 'db', 'app')]),
    /no packet gets from web on host one to db on host two/,
  );
});

test('too many pairs are refused', () => {
  const many = Array.from({ length: 40 }, (_, id) => end(one, `c${id}`, 'shop', 300 + id));
  assert.throws(() => pairEnds(many, many), /more than 1000 different pairs/);
});
