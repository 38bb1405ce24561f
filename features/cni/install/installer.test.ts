import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import type { api } from '../../../base/core/index.ts';
import { RELAY_PROGRAM } from '../relay-program.ts';
import { InstalledFiles } from './installed-files.ts';
import { Installer, type InstallerOptions } from './installer.ts';

class Host {
  readonly root = temporaryFolder();

  installer(change: Partial<InstallerOptions> = {}): Installer {
    const hasNetwork = (name: string): boolean => name !== 'missing';
    const options = {
      program: RELAY_PROGRAM,
      stateDir: this.root,
      runDir: '/run/weir',
      isManagedPlugin: false,
    };
    return new Installer({ ...options, hasNetwork, ...change });
  }

  install(request: api.CniInstallRequest, change?: Partial<InstallerOptions>): Promise<api.CniInstallation> {
    const folders = {
      binDir: this.at('opt/bin'),
      netavarkDir: this.at('netavark'),
      confDir: this.at('conf'),
    };
    return this.installer(change).install({ ...folders, ...request });
  }

  at(path: string): string {
    return join(this.root, path);
  }

  put(path: string, text: string): void {
    mkdirSync(dirname(this.at(path)), { recursive: true });
    writeFileSync(this.at(path), text);
  }

  list(folder = ''): string[] {
    return readdirSync(this.at(folder), { recursive: true, encoding: 'utf8' }).toSorted();
  }
}

const changes = ({ files }: api.CniInstallation): string[] => files.map(({ change }) => change);

test('a second installation changes nothing, and the removal leaves nothing', async () => {
  const host = new Host();
  assert.deepEqual(changes(await host.install({ networks: ['shop'] })), ['written', 'written', 'written']);
  assert.deepEqual(changes(await host.install({ networks: ['shop'] })), ['none', 'none', 'none']);
  assert.equal(statSync(host.at('opt/bin/weir')).mode & 0o777, 0o755);
  assert.deepEqual(JSON.parse(readFileSync(host.at('conf/90-weir-shop.conflist'), 'utf8')), {
    cniVersion: '1.0.0',
    name: 'shop',
    plugins: [
      { type: 'weir', capabilities: { portMappings: true, dns: true, ips: true, mac: true, aliases: true } },
    ],
  });
  new InstalledFiles(host.root).removeAll();
  assert.deepEqual(host.list(), []);
});

test('an installation without a network writes only the programs', async () => {
  const host = new Host();
  await host.install({});
  assert.deepEqual(host.list(), ['cni-files', 'netavark', 'netavark/weir', 'opt', 'opt/bin', 'opt/bin/weir']);
});

test('the default network changes only on request', async () => {
  const host = new Host();
  host.put('conf/10-flannel.conflist', '{"name":"flannel"}');
  assert.equal((await host.install({ networks: ['shop'] })).default?.network, 'flannel');
  assert.equal((await host.install({ networks: ['shop'], default: true })).default?.network, 'shop');
  assert.equal((await host.install({ networks: ['app', 'shop'] })).default?.network, 'shop');
  assert.equal((await host.install({ networks: ['web'], default: true })).default?.network, 'web');
  const names = ['00-weir-web', '10-flannel', 'weir-app', 'weir-shop'];
  assert.deepEqual(
    host.list('conf'),
    names.map((name) => `${name}.conflist`),
  );
});

test('the first of several networks becomes the default of an empty folder', async () => {
  const host = new Host();
  assert.equal((await host.install({ networks: ['shop', 'app'] })).default?.network, 'shop');
});

test('an edited configuration is kept by an installation, and renamed by the removal', async () => {
  const host = new Host();
  await host.install({ networks: ['shop'] });
  appendFileSync(host.at('conf/90-weir-shop.conflist'), '\n');
  assert.equal(changes(await host.install({ networks: ['shop'], default: true })).at(-1), 'kept');
  new InstalledFiles(host.root).removeAll();
  assert.deepEqual(host.list(), ['conf', 'conf/00-weir-shop.conflist.saved']);
});

for (const [what, path, text, isDefault] of [
  ['another program called weir', 'netavark/weir', '#!/bin/sh', false],
  ['a foreign file with the same name', 'conf/weir-shop.conflist', '', false],
  ['a foreign file for the same network', 'conf/10-own.conf', '{"name":"shop"}', false],
  ['a default that sorts later', 'conf/zone.conf', '{"name":"zone"}', false],
  ['a file that sorts before the requested default', 'conf/00-multus.conf', '{"name":"multus"}', true],
] as const)
  test(`an installation beside ${what} is refused, and writes nothing`, async () => {
    const host = new Host();
    host.put(path, text);
    await assert.rejects(host.install({ networks: ['shop'], default: isDefault }), {
      code: 'CNI_FILE_CONFLICT',
    });
    assert.deepEqual(host.list(), [dirname(path), path]);
  });

test('a missing network, another run-dir and the managed plugin are refused', async () => {
  const host = new Host();
  await assert.rejects(host.install({ networks: ['missing'] }), { hint: /weir network create missing/ });
  await assert.rejects(host.install({}, { runDir: '/run/other' }), { code: 'CNI_NOT_INSTALLABLE' });
  await assert.rejects(host.install({}, { isManagedPlugin: true }), { code: 'CNI_NOT_INSTALLABLE' });
  assert.deepEqual(host.list(), []);
});

test('a folder that cannot be written is reported with its path', async () => {
  const host = new Host();
  host.put('opt', 'a file');
  await assert.rejects(host.install({}), { code: 'CNI_FILE_UNWRITABLE', message: /opt\/bin/ });
});

test('the refresh replaces the relay of another version, but no other program', async () => {
  const host = new Host();
  host.put('older', 'CNI weir plugin v0.1.0');
  await host.install({}, { program: host.at('older') });
  host.put('netavark/weir', 'a wrapper');
  await host.installer().refresh();
  assert.ok(readFileSync(host.at('opt/bin/weir')).equals(readFileSync(RELAY_PROGRAM)));
  assert.equal(readFileSync(host.at('netavark/weir'), 'utf8'), 'a wrapper');
  await assert.rejects(host.installer({ runDir: '/run/other' }).refresh(), { code: 'CNI_NOT_INSTALLABLE' });
});
