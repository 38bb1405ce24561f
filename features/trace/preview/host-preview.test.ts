import assert from 'node:assert/strict';
import { test } from 'node:test';
import { preview } from '../preview.test-support.ts';

const rule = (cidr: string): string =>
  `[{labels: [name=db], nodeSelector: {}, ingress: [{fromCIDR: [${cidr}], toPorts: [{ports: [{port: 5432, protocol: TCP}]}]}]}]`;

test('the preview of a changed host rule lists the ranges that lose and gain the port, and their connections', async () => {
  const { changes, connections } = await preview(rule('192.0.2.0/24'), [], rule('198.51.100.0/24'));
  assert.deepEqual(
    changes.map(({ after, source, destination, ports }) =>
      [after, ...source.labels, ...destination.labels, ports].join(' '),
    ),
    ['denied cidr:198.51.100.0/24 reserved:host 5432', 'allowed cidr:192.0.2.0/24 reserved:host 5432'],
  );
  assert.deepEqual(
    connections.map(({ after, source }) => `${after} ${source.ip}`),
    ['denied 198.51.100.7', 'allowed 192.0.2.9'],
  );
});

test('the preview of a first host rule closes all but SSH, also for containers', async () => {
  const { changes, connections } = await preview(rule('192.0.2.0/24'));
  const tcpOf = (label: string): string[] =>
    changes.flatMap(({ source, protocol, ports }) =>
      source.labels[0] === label && protocol === 'TCP' ? ports : [],
    );
  assert.deepEqual(tcpOf('reserved:world'), ['0-21', '23-65535']);
  assert.deepEqual(tcpOf('cidr:192.0.2.0/24'), ['0-21', '23-5431', '5433-65535']);
  assert.deepEqual(tcpOf('container:id=web'), tcpOf('reserved:world'));
  assert.deepEqual(
    connections.map(({ source }) => source.containerName ?? source.ip),
    ['198.51.100.7', 'web'],
  );
});

test('the preview of a rule for another host has no changes', async () => {
  const { changes, connections } = await preview(
    '[{nodeSelector: {matchLabels: {"weir:name": two}}, ingress: [{}]}]',
  );
  assert.deepEqual([changes, connections], [[], []]);
});
