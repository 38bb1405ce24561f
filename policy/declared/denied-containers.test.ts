import assert from 'node:assert/strict';
import test from 'node:test';
import { type NamedContainer, weakDenials } from './denied-containers.ts';
import { checkDenials } from './egress-deny.ts';

const GITEA = { name: 'gitea', labels: ['container:role=git'], dnsNames: ['gitea', 'git.corp.example'] };

function hints(text: string, ...containers: NamedContainer[]): string[] {
  return weakDenials(text, undefined, () => (containers.length > 0 ? containers : [GITEA])).map(
    ({ hint }) => hint,
  );
}

test("an entry with a container's name gets the entry that closes the container", () => {
  assert.deepEqual(hints('git.corp.example:22/tcp'), ['write gitea:22/tcp instead']);
  assert.deepEqual(hints('.corp.example:20-25, a.io:22'), ['add gitea:20-25']);
  assert.deepEqual(hints('git.corp.example'), ['add gitea, or only some ports as in gitea:22']);
});

test('an entry is complete once others deny the container on its ports', () => {
  for (const added of ['gitea:22', 'gitea', 'role=git:1-1024', 'cluster:22', 'all:22'])
    assert.deepEqual(hints(`*.corp.example:22, ${added}`), [], added);
  for (const added of ['gitea:23', 'gitea:22/udp', 'db:22', 'world:22'])
    assert.deepEqual(hints(`*.corp.example:22, ${added}`), ['add gitea:22'], added);
});

test('a whole name needs any entry for its container, or one that denies all containers', () => {
  const counts = ['gitea:22', 'cluster', 'all:25', 'db'].map((added) => hints(`.example, ${added}`).length);
  assert.deepEqual(counts, [0, 0, 1, 1]);
});

test('a port of one name is replaced even beside its container, because the name would not resolve', () => {
  assert.deepEqual(hints('git.corp.example:22, gitea:22'), ['write gitea:22 instead']);
});

test('no container is listed for entries that the proxy decides, or that have no name of a container', () => {
  const text = 'git.corp.example:443, git.corp.example:3000 PUT /a, *:22, db:22, host:81 DELETE';
  assert.deepEqual(
    weakDenials(text, undefined, () => assert.fail('listed')),
    [],
  );
});

test('the hint names replicas by their service, and other containers in a form that a label accepts', () => {
  const labels = ['container:com.docker.compose.service=git'];
  const containers = [
    ...['shop-git-1', 'shop-git-2'].map((name) => ({ ...GITEA, name, labels })),
    ...['a.corp.example', 'host'].map((name) => ({ ...GITEA, name })),
  ];
  const added = 'git:22, weir:name=a.corp.example:22, weir:name=host:22';
  assert.deepEqual(hints('*.corp.example:22', ...containers), [`add ${added}`]);
  checkDenials(added);
  assert.deepEqual(hints(`*.corp.example:22, ${added}`, ...containers), []);
});

test('the hint names ten containers, and counts the others', () => {
  const containers = Array.from({ length: 12 }, (_, at) => ({ ...GITEA, name: `c${at}` }));
  assert.match(hints('*.corp.example:22', ...containers)[0]!, /c9:22 and 2 more$/);
});
