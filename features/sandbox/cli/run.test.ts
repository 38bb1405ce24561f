import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseDockerArguments } from './docker-arguments.ts';
import { surprisesIn } from './run.ts';

const advice = (flags: string, ingress = 'none', egress = 'none') =>
  surprisesIn(parseDockerArguments([...flags.split(' '), 'image']), {
    'weir.ingress': ingress,
    'weir.egress': egress,
  }).map((line) => line.replace(/.* --/, '--'));

test("a published port needs a rule for the container's side", () => {
  assert.deepEqual(advice('-p 8080:3000', 'host:8080'), ['--ingress host:3000']);
  assert.deepEqual(advice('-p 127.0.0.1:53:5353/udp -P'), ['--ingress host:5353', '--ingress host:PORT']);
  for (const ingress of ['host', 'db:80, host:3000', 'world:2000-4000/tcp', 'host:3000 GET /a'])
    assert.deepEqual(advice('-p 8080:3000', ingress), [], ingress);
});

test('a name of --add-host needs a rule for its address', () => {
  assert.deepEqual(advice('--add-host a.test=[2001:db8::1]', 'none', 'a.test:443'), [
    '--allow [2001:db8::1]:PORT',
  ]);
  assert.deepEqual(advice('--add-host h:host-gateway', 'none', '@npm, host:5432'), []);
});
