import assert from 'node:assert/strict';
import { test } from 'node:test';
import { boxRows, findWire } from './box-rows.ts';
import { fold } from './fold.ts';
import { buildGraph, type Graph } from './graph.ts';
import { allowed, container, denied, part, service, site } from './sample.test-support.ts';
import { thinOut } from './thin-out.ts';
import { Traffic } from './traffic.ts';

const ALL = { sinceMs: 0, search: '', project: '', onlyDenied: false };
const AUTOMATIC = { folded: [], unfolded: [] };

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

test('a search keeps the neighbors of what it finds', () => {
  const { parties } = graph(projects(20), { search: 'P7/s3' });
  assert.deepEqual(
    parties.map(({ id }) => id),
    ['p7/s1', 'p7/s3', 'p7/s6', 'p7/s7'],
  );
});

test('words with a minus and hidden boxes leave the rest of the map', () => {
  const ids = (filter: object): string[] => graph(projects(1), filter).parties.map(({ id }) => id);
  const without = (...gone: string[]): string[] => ids({}).filter((id) => !gone.includes(id));
  assert.deepEqual(ids({ search: '-Constructor -s9' }), without('constructor', 'p0/s9'));
  assert.deepEqual(ids({ search: 'p0 s3 -s7' }), ['p0/s1', 'p0/s3', 'p0/s6']);
  assert.deepEqual(ids({ hidden: ['p0/s9', 'p0/s'] }), without('p0/s9'));
});

test('a large map starts folded, and a folded project shows its denials', () => {
  const all = graph(projects(20));
  const first = fold(all, AUTOMATIC);
  assert.equal(first.boxes.length, 21);
  const { inner } = boxRows(
    first.boxes.find(({ party }) => party.id === 'fold:p0')!,
    0,
  );
  assert.deepEqual(
    [...inner, ...first.wires].map(({ id }) => id),
    ['p0/s0 p0/s1 denied', 'fold:p0 constructor denied'],
  );
  assert.equal(fold(all, { folded: [], unfolded: ['p0'] }).boxes.length, 30);
});

test('the only project starts open, and the user can fold it', () => {
  const all = graph(projects(1));
  assert.deepEqual(
    [AUTOMATIC, { folded: ['p0'], unfolded: [] }].map((choices) => fold(all, choices).boxes.length),
    [11, 2],
  );
});

test('a box groups its sites by registrable domain if it has no room, and shows denied ones first', () => {
  const traffic = new Traffic();
  const named = (name: string): ReturnType<typeof site> => ({ ...site('192.0.2.1'), dnsNames: [name] });
  const servers = [
    ...['a.bbc.co.uk', 'b.bbc.co.uk', 'www.gov.uk'].map(named),
    site('192.0.2.7'),
    site('2001:db8::1'),
  ];
  for (const server of servers) traffic.add(allowed(container('app'), server));
  traffic.add(denied(container('app'), named('z.bbc.co.uk')));
  const folded = fold(graph(traffic), AUTOMATIC);
  assert.deepEqual([folded.boxes.length, folded.wires.length], [1, 0]);
  const [none, some, all] = [0, 4, 6].map((limit) => boxRows(folded.boxes[0]!, limit));
  assert.deepEqual([none!.sites.map(({ to }) => to.name), none!.hasMoreSites], [['z.bbc.co.uk'], true]);
  assert.deepEqual(
    some!.sites.map(({ to }) => to.name),
    ['z.bbc.co.uk', 'bbc.co.uk', 'IP addresses', 'www.gov.uk'],
  );
  assert.deepEqual([all!.sites.length, all!.hasMoreSites], [6, false]);
  assert.equal(findWire(folded, some!.sites[1]!.id)?.edges.length, 2);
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
  const { boxes, wires } = thinOut(fold(graph(traffic), AUTOMATIC), new Map([['job1', 1]]));
  assert.deepEqual([wires.length, boxes.length], [250, 252]);
  assert.deepEqual(
    boxes.map(({ party }) => party.id).filter((id) => id.length < 7),
    ['db', 'job1', 'job7', 'job8', 'job9'],
  );
});
