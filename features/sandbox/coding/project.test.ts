import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { test } from 'node:test';
import type { Client } from '../../../base/command/index.ts';
import { sketchOf } from '../../../base/core/sketch.test-support.ts';
import { readCodingAgent } from './coding-agent.ts';
import { chooseKeys } from './keys.ts';
import { Project } from './project.test-support.ts';
import { askGit, findProject, git } from './project.ts';
import { propose } from './proposal.ts';
import { type Choices, SavedSandbox } from './saved.ts';

test('git works on the given folder, also in a hook that points it at another repository', (context) => {
  const { folder, home } = new Project(context);
  process.env['GIT_DIR'] = home;
  assert.equal(git(folder, 'log', '--format=%s'), 'first');
});

test('a missing git is an error of its own, also for a question and in the search for the project', (context) => {
  const { folder, home } = new Project(context);
  process.env['PATH'] = home;
  assert.throws(() => askGit(folder, 'status'), /cannot start git/);
  assert.throws(findProject, /cannot start git/);
});

test('a user without sandboxes has none, and a folder without choices is none', (context) => {
  const { saved } = new Project(context);
  assert.deepEqual(SavedSandbox.all(), []);
  mkdirSync(saved.path, { recursive: true });
  assert.deepEqual(SavedSandbox.all(), []);
});

test('a remote with a port gets rules for that port', () => {
  const [first] = propose({ name: 'origin', server: 'git.example:8443', path: 'a/b' }, []);
  assert.match(first?.rule ?? '', /^git\.example:8443 GET /);
});

test('an agent that does not answer is not mistaken for a missing key', async () => {
  const client = sketchOf<Client>({ call: () => Promise.reject(new Error('the agent has ended')) });
  const choices = sketchOf<Choices>({ secrets: [], withoutKey: [] });
  await assert.rejects(chooseKeys(client, readCodingAgent('claude'), choices), /the agent has ended/);
});
