import assert from 'node:assert/strict';
import { test } from 'node:test';
import { graphOf, type Graph } from '../model/graph.ts';
import { allowed, container, denied, service, site } from '../model/sample.test-support.ts';
import { Traffic } from '../model/traffic.ts';
import { Layout, NODE } from './layout.ts';

const ALL = { sinceMs: 0, search: '', project: '', onlyDenied: false };

function projects(count: number): Traffic {
  const traffic = new Traffic();
  for (let at = 0; at < count * 10; at++) {
    const project = `p${Math.floor(at / 10)}`;
    traffic.add(allowed(service(project, `s${(at % 10) >> 1}`), service(project, `s${at % 10}`)));
  }
  traffic.add(denied(service('p0', 's0'), service('p0', 's1')));
  traffic.add(denied(service('p0', 's0'), container('constructor')));
  return traffic;
}

const graph = (traffic: Traffic, filter = {}): Graph =>
  graphOf([], traffic.edges.values(), { ...ALL, ...filter });

for (const count of [2, 20])
  test(`the boxes of ${count * 10} services do not overlap, and further flows move nothing`, () => {
    const [traffic, layout] = [projects(count), new Layout()];
    const { parties, edges } = graph(traffic);
    const drawing = layout.of(parties, edges);
    const points = [...drawing.nodes.values()];
    assert.deepEqual([points.length, drawing.routes.size], [count * 10 + 1, count * 10 + 2]);
    for (const a of points)
      for (const b of points)
        assert.ok(a === b || Math.abs(a.x - b.x) >= NODE.width || Math.abs(a.y - b.y) >= NODE.height);
    traffic.add(allowed(service('p0', 's0'), { ...service('p0', 's1'), port: 81 }));
    assert.equal(layout.of(graph(traffic).parties, graph(traffic).edges), drawing);
  });

test('a search keeps the neighbors of what it finds', () => {
  const { parties } = graph(projects(20), { search: 'P7/s3' });
  assert.deepEqual(
    parties.map(({ id }) => id),
    ['p7/s1', 'p7/s3', 'p7/s6', 'p7/s7'],
  );
});

test('a connection that two hosts have recorded counts once', () => {
  const traffic = new Traffic();
  for (const node of ['one', 'two'])
    traffic.add(allowed({ ...container('a'), node: 'one' }, container('b'), { node }));
  assert.deepEqual(
    graph(traffic).edges.map(({ count }) => count),
    [1],
  );
});

test('a client of many sites does not flood the map', () => {
  const traffic = new Traffic();
  for (let at = 0; at < 250; at++) traffic.add(allowed(container('crawler'), site(`192.0.2.${at}`)));
  assert.equal(graph(traffic).edges.length, 25);
});
