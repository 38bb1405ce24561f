import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Chain } from '../../base/kernel/index.ts';
import { otherFirewalls } from './commands.ts';

function chain(name: string, fields: Partial<Chain>, ...jumps: string[]): Chain {
  const rules = jumps.map((jump) => ({
    devices: [],
    outputs: [],
    shape: '',
    protocol: 0,
    ports: [],
    affects: false,
    redirects: false,
    jump,
  }));
  return { firewall: 'nf_tables', family: 'ip', table: 'filter', name, drops: false, rules, ...fields };
}

const namesIn = (...chains: Chain[]): string[] =>
  otherFirewalls(chains).map((note) => note.replace(/ filters.*/, ''));

test('names ufw only while it is enabled, firewalld, and other chains that drop by default', () => {
  const input = chain('INPUT', { hook: 'input' }, 'ufw-before-input');
  assert.deepEqual(namesIn(input, chain('ufw-before-input', {})), []);
  assert.deepEqual(namesIn({ ...input, drops: true }, chain('ufw-before-input', {}, 'ufw-user-input')), [
    'ufw',
  ]);
  const enabled = chain('ufw-before-input', {}, 'ufw-user-input');
  assert.deepEqual(namesIn(chain('INPUT', { hook: 'input' }, 'f2b-sshd', 'ufw-before-input'), enabled), [
    'ufw',
  ]);
  assert.deepEqual(namesIn(chain('INPUT', { hook: 'input' }, 'f2b-sshd'), enabled), []);
  assert.deepEqual(namesIn(chain('FORWARD', { hook: 'forward', drops: true })), []);
  assert.deepEqual(namesIn(chain('filter_INPUT', { table: 'firewalld', hook: 'input' })), ['firewalld']);
  assert.deepEqual(namesIn(chain('input', { hook: 'input', drops: true })), [
    'the chain input of the table filter',
  ]);
});
