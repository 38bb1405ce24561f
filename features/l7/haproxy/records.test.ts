import assert from 'node:assert/strict';
import { test } from 'node:test';
import { recordParser } from './records.ts';

function line(now: number, result: string, [latency, status]: number[], target: string): string {
  const ends = ['10.0.0.1', 4000, '10.0.0.2', 80];
  const request = ['HTTP/1.1', 'GET', '{api|}', '/s6b6579.', target];
  return ['http', now, 1, result, '-', ...ends, `+${latency}`, status, ...request].join('\t');
}

test('each request of a connection keeps its own time, latency and path', () => {
  const parse = recordParser(() => 'ingress');
  const common = {
    client: { address: '10.0.0.1', port: 4000 },
    server: { address: '10.0.0.2', port: 80 },
    ...{ verdict: 'allowed', direction: 'ingress', rule: 2, protocol: 'HTTP/1.1', status: 200 },
    secrets: ['key'],
  };
  const request = { kind: 'http', method: 'GET', host: 'api', headers: [] };
  assert.deepEqual(
    [line(1000, 'Aai2', [5, 200], '/a#22?x=1'), line(2000, 'Aai2', [7, 200], 'http://api/b')].map((each) =>
      parse(each, 0),
    ),
    [
      { ...common, time: 995, latencyMs: 5, request: { ...request, path: '/a"?' } },
      { ...common, time: 1993, latencyMs: 7, request: { ...request, path: '/b' } },
    ],
  );
  assert.equal(parse(line(2000, 'Aai2', [7, 200], '/b'), 2001), undefined);
});

test('a denial has the reason of its own path, and a request without an answer no latency', () => {
  const parse = recordParser(() => 'ingress');
  assert.equal(parse(line(1000, 'Ddi2', [0, 403], '/a'), 0)?.reason, undefined);
  assert.match(parse(line(1000, 'Ddi2', [0, 403], '/a/../b'), 0)?.reason ?? '', /\.\.|dot/);
  assert.equal(parse(line(1000, 'Ddi2', [0, 403], '/a'), 1001), undefined);
  const unanswered = parse(line(1000, 'Aai2', [9, -1], '/a'), 0);
  assert.deepEqual([unanswered?.time, unanswered?.latencyMs], [991, undefined]);
});
