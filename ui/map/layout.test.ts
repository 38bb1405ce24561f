import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Area, fitScale, Layout, type Link, type Node } from './layout.ts';

const node = (id: string, frame?: string): Node => ({ id, frame, width: 120 + id.length * 12, height: 54 });
const link = (from: string, to: string, id = `${from} ${to}`): Link => ({ id, from, to, labelWidth: 44 });

const overlap = (a: Area, b: Area): boolean =>
  a.x < b.x + b.width - 1 && b.x < a.x + a.width - 1 && a.y < b.y + b.height - 1 && b.y < a.y + a.height - 1;

/** A proxy in front of so many folded projects and one open one, and two boxes without lines. */
function server(count: number): [Node[], Link[]] {
  const projects = Array.from({ length: count }, (_, at) => `project${at}`);
  const open = ['web', 'api', 'db'].map((id) => node(id, 'shop'));
  return [
    [...['proxy', 'constructor', '__proto__', ...projects].map((id) => node(id)), ...open],
    [
      ...[...projects, 'web'].map((id) => link('proxy', id)),
      ...[link('web', 'api'), link('web', 'api', 'denied'), link('api', 'web'), link('api', 'db')],
    ],
  ];
}

test('no box covers another box, a line or a frame that is not its own', () => {
  const [nodes, links] = server(14);
  const drawing = new Layout().of(nodes, links)!;
  const points = [...drawing.routes.values()].flatMap((route) => route.points);
  for (const { id, frame } of nodes) {
    const area = drawing.nodes.get(id)!;
    assert.ok(
      [...drawing.nodes.values()].every((other) => other === area || !overlap(area, other)),
      id,
    );
    assert.ok(
      points.every((point) => !overlap(area, { ...point, width: 0, height: 0 })),
      id,
    );
    assert.equal(overlap(area, drawing.frames.get('shop')!), frame === 'shop', id);
  }
});

test('each line leads from its client to its server, and has its own label and its own end', () => {
  const [nodes, links] = server(3);
  const drawing = new Layout().of(nodes, links)!;
  const routes = links.map(({ id }) => drawing.routes.get(id)!);
  for (const [at, { from, to }] of links.entries()) {
    const { points } = routes[at]!;
    for (const [id, { x, y }] of [
      [from, points[0]!],
      [to, points.at(-1)!],
    ] as const)
      assert.ok(overlap(drawing.nodes.get(id)!, { x: x - 2, y, width: 4, height: 0 }), id);
  }
  const places = routes.flatMap(({ label, points }) => [label, points[0], points.at(-1)]);
  assert.equal(new Set(places.map((place) => JSON.stringify(place))).size, places.length);
});

test('a proxy with 14 projects fits the window at a readable scale', () => {
  const [nodes, links] = server(14);
  const folded = nodes.map(({ id }) => node(id));
  assert.ok(fitScale(new Layout().of(folded, links)!) >= 0.75);
});

test('the same boxes and lines are not laid out again', () => {
  const layout = new Layout();
  assert.equal(layout.of(...server(2)), layout.of(...server(2)));
});
