import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fold } from '../model/fold.ts';
import { buildGraph, type Graph } from '../model/graph.ts';
import { allowed, container, denied, part, service, site } from '../model/sample.test-support.ts';
import { thinOut } from '../model/thin-out.ts';
import { Traffic } from '../model/traffic.ts';
import { fitScale, Layout } from './layout.ts';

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
  buildGraph([], traffic.edges.values(), { ...ALL, ...filter });

for (const count of [2, 20])
  test(`the boxes of ${count * 10} services do not overlap, and further flows move nothing`, () => {
    const [traffic, layout] = [projects(count), new Layout()];
    const { parties, edges } = graph(traffic);
    const drawing = layout.of(parties, edges);
    const points = [...drawing.nodes.values()];
    assert.deepEqual([points.length, drawing.routes.size], [count * 10 + 1, count * 10 + 2]);
    for (const a of points)
      for (const b of points)
        assert.ok(
          a === b ||
            Math.abs(a.x - b.x) >= drawing.size.node.width ||
            Math.abs(a.y - b.y) >= drawing.size.node.height,
        );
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

test('a client of many sites does not flood the map', () => {
  const traffic = new Traffic();
  for (let at = 0; at < 250; at++) traffic.add(allowed(container('crawler'), site(`192.0.2.${at}`)));
  assert.equal(graph(traffic).edges.length, 25);
});

test('words with a minus and hidden boxes leave the rest of the map', () => {
  const ids = (filter: object): string[] => graph(projects(1), filter).parties.map(({ id }) => id);
  const without = (...gone: string[]): string[] => ids({}).filter((id) => !gone.includes(id));
  assert.deepEqual(ids({ search: '-Constructor -s9' }), without('constructor', 'p0/s9'));
  assert.deepEqual(ids({ search: 'p0 s3 -s7' }), ['p0/s1', 'p0/s3', 'p0/s6']);
  assert.deepEqual(ids({ hidden: ['p0/s9', 'p0/s'] }), without('p0/s9'));
});

test('the first view of 25 services is large enough to read, and no line is behind a box', () => {
  const traffic = new Traffic();
  for (let at = 1; at < 24; at++) {
    const project = `p${at >> 3}`;
    traffic.add(allowed(service(project, `s${(at % 8) >> 1}`), service(project, `s${at % 8}`)));
    if (at % 4 === 0) traffic.add(allowed(container('prometheus'), service(project, `s${at % 8}`)));
  }
  const { parties, wires } = fold(graph(traffic), { folded: [], unfolded: [] });
  assert.equal(parties.length, 25);
  const drawing = new Layout().of(parties, wires);
  assert.ok(fitScale(drawing) >= 0.85);
  const { width, height } = drawing.size.node;
  const points = [...drawing.routes.values()].flatMap((route) => route.points);
  for (const box of drawing.nodes.values())
    assert.ok(
      points.every(({ x, y }) => Math.abs(x - box.x) > width / 2 - 1 || Math.abs(y - box.y) > height / 2 - 1),
    );
});

test('a large map starts folded, and a folded project shows its denials', () => {
  const all = graph(projects(20));
  const first = fold(all, { folded: [], unfolded: [] });
  assert.equal(first.parties.length, 21);
  const { members, denied: denials } = first.folds.get('fold:p0')!;
  assert.deepEqual([members, denials], [10, 1]);
  assert.deepEqual(
    first.wires.map(({ from, to, outcome }) => `${from.id} ${to.id} ${outcome}`),
    ['fold:p0 constructor denied'],
  );
  assert.equal(fold(all, { folded: [], unfolded: ['p0'] }).parties.length, 30);
  assert.equal(fold(graph(projects(2)), { folded: ['p1'], unfolded: [] }).parties.length, 12);
});

test('of 5,000 edges, the map draws the denied, the failing and the busiest ones', () => {
  const traffic = new Traffic();
  const special: Record<number, object> = {
    7: { verdict: 'denied' },
    8: { refused: 1 },
    9: { sentBytes: 1e9 },
  };
  traffic.setTotals(
    Array.from({ length: 5000 }, (_, at) =>
      part({ client: { kind: 'container', name: `job${at}` }, sentBytes: at, ...special[at] }),
    ),
  );
  const { parties, wires } = thinOut(
    fold(graph(traffic), { folded: [], unfolded: [] }),
    new Map([['job1', 1]]),
  );
  assert.deepEqual([wires.length, parties.length], [250, 252]);
  assert.deepEqual(
    parties.map(({ id }) => id).filter((id) => id.length < 7),
    ['db', 'job1', 'job7', 'job8', 'job9'],
  );
});
