import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { defaultDnsServers, hasNoServers, readSearchDomains } from './dns-servers.ts';

function find(files: Record<string, string>): string[] {
  return defaultDnsServers('/cmdline', (path) => files[path] ?? '');
}

test('finds the DNS servers of the host', () => {
  const text = '# nameserver 192.0.2.1\nnameserver 127.0.0.1\nnameserver 192.0.2.53 # nameserver 192.0.2.2\n';
  assert.deepEqual(find({ '/etc/resolv.conf': text }), ['127.0.0.1', '192.0.2.53']);
});

test('uses the servers behind systemd-resolved, as Docker does', () => {
  const stub = 'nameserver 127.0.0.53\noptions edns0\n';
  const behind = { '/run/systemd/resolve/resolv.conf': 'nameserver 192.0.2.53\n' };
  assert.deepEqual(find({ '/etc/resolv.conf': stub, ...behind }), ['192.0.2.53']);
  const both = `${stub}nameserver 192.0.2.1\n`;
  assert.deepEqual(find({ '/etc/resolv.conf': both, ...behind }), ['127.0.0.53', '192.0.2.1']);
});

test('servers that Docker is configured to use replace those of the host', () => {
  const host = { '/etc/resolv.conf': 'nameserver 127.0.0.1\n' };
  const withFile = (text: string): string[] => find({ ...host, '/etc/docker/daemon.json': text });
  assert.deepEqual(withFile('{ "dns": ["192.0.2.53"] }'), ['192.0.2.53']);
  assert.deepEqual(withFile('{ "debug": true }'), ['127.0.0.1']);
  assert.deepEqual(withFile('not JSON'), ['127.0.0.1']);
  assert.deepEqual(find({ ...host, '/cmdline': 'dockerd\0--dns\x00192.0.2.54\0' }), ['192.0.2.54']);
});

test('reads search domains only from the start of a file, which a container can enlarge', () => {
  const folder = temporaryFolder();
  const path = join(folder, 'resolv.conf');
  writeFileSync(path, `search Corp.example. lan . # old${'\n'.repeat(5000)}search late`);
  assert.deepEqual(readSearchDomains(path), ['corp.example', 'lan']);
});

test('knows that Docker has started a container without any DNS server', () => {
  const folder = temporaryFolder();
  const path = join(folder, 'resolv.conf');
  assert.equal(hasNoServers(path), false);
  writeFileSync(path, 'nameserver 127.0.0.11\n# ExtServers: [host(192.0.2.53)]\n');
  assert.equal(hasNoServers(path), false);
  writeFileSync(path, 'nameserver 127.0.0.11\n# NO EXTERNAL NAMESERVERS DEFINED\n# Overrides: []\n');
  assert.equal(hasNoServers(path), true);
});
