import assert from 'node:assert/strict';
import test from 'node:test';
import { familiesWithoutRules } from './docker-settings.ts';

test("finds iptables=false in dockerd's flags and in its file", () => {
  const files: Record<string, string> = { '/own.json': '{"ip6tables": false}', '/bad.json': '{' };
  const find = (...flags: string[]) =>
    familiesWithoutRules(['dockerd', ...flags], (path) => files[path] ?? '');
  assert.deepEqual(find('--iptables', '--ip6tables=true'), []);
  assert.deepEqual(find('--iptables=false', '--config-file', '/own.json'), [4, 6]);
  assert.deepEqual(find('--config-file=/bad.json'), []);
  files['/etc/docker/daemon.json'] = '{"iptables": false}';
  assert.deepEqual(find(), [4]);
});
