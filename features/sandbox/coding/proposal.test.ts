import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { installedPath } from '../../../base/core/index.ts';
import { readCodingAgent } from './coding-agent.ts';
import { AGENT_NAMES } from './agent-names.ts';
import { describeImage } from './image.ts';
import { instructionsFor } from './instructions.ts';
import { parseRemote } from './project.ts';
import { proposalText, propose } from './proposal.ts';

const hostName = (alias: string): string => (alias === 'work' ? 'ssh.github.com' : alias);

test('each spelling of a remote gives the same repository, without its credentials', () => {
  for (const url of [
    'https://github.com/acme/shop',
    'https://me:to@ken@GitHub.com:443/acme/shop.git/',
    'git@github.com:acme/shop.git',
    'ssh://git@github.com:22/acme/shop.git',
    'work:acme/shop',
  ])
    assert.deepEqual(parseRemote(url, hostName), { server: 'github.com', path: 'acme/shop' }, url);
  assert.equal(parseRemote('https://git.example:8443/a/b', hostName)?.server, 'git.example:8443');
});

test('a local remote, and one whose text would mean more in a rule, give nothing', () => {
  for (const url of [
    '/srv/shop',
    '../a:b',
    'file:///srv/shop',
    'git@a.example:*/*',
    'a.example:a, world',
    '-oX=a:b',
  ])
    assert.equal(parseRemote(url, hostName), undefined, url);
});

test('rules come from the remote and from the names of files, which stay comments', () => {
  const remote = { name: 'origin', server: 'github.com', path: 'acme/shop' };
  const text = proposalText(
    propose(remote, ['README.md', 'a\nworld\n/uv.lock', 'web/yarn.lock', 'package.json']),
  );
  assert.deepEqual(text.match(/^[^#].*/gm), ['@github-review acme/shop agent/*', '@npm', '@pypi']);
});

test('the coding agent is told the branches of presets and of rules, but none from a comment', () => {
  const allowed = ['# push main', '@github-pr a/b agent/*', 'a.example:443 POST /a push fix/*|wip'];
  const text = instructionsFor({ name: 'shop', isInPlace: false, allowed, denied: ['b.example'] });
  assert.match(text, /match `agent\/\*`, `fix\/\*`, `wip`\.[^]*denies these:\n\n```\nb.example/);
});

test('the command knows each file of a coding agent, and each has an image of its own', () => {
  const files = readdirSync(installedPath('features/sandbox/coding/agents'));
  assert.deepEqual(files, AGENT_NAMES.map((name) => `${name}.yaml`).toSorted());
  const tags = AGENT_NAMES.flatMap((name) =>
    ['a', 'b'].map((base) => describeImage(readCodingAgent(name), base).tag),
  );
  assert.equal(new Set(tags).size, tags.length);
  assert.throws(() => readCodingAgent('../claude'), /write one of claude, codex/);
  assert.throws(() => describeImage(readCodingAgent('shell'), 'a\nRUN b'), /not the name of an image/);
});
