/** A host that looks for its cluster, beside a machine that pretends to belong to it. Uses real TLS and mDNS. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { silentLog } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { temporaryStore } from '../../base/kvstore/embedded/files.test-support.ts';
import {
  createToken,
  keepAuthority,
  type KeyPair,
  loadSigning,
  ManagedCluster,
  serveJoins,
} from '../../cluster/index.ts';
import { enterOwnNamespace } from '../packets/own-namespace.ts';

enterOwnNamespace();

const ADDRESS = '192.0.2.1';
const LAN = `link set lo up
  link add eth0 type veth peer eth1
  address add ${ADDRESS}/24 dev eth0
  link set eth0 up
  link set eth1 up\n`;
execFileSync('ip', ['-batch', '-'], { input: LAN });

const folder = temporaryFolder();
const store = await temporaryStore();
const { createAuthority, createHostPair } = await loadSigning();
const [ours, foreign] = [await createAuthority('shop'), await createAuthority('shop')];
await keepAuthority(store, ours);
const membership = { cluster: 'shop', node: 'member', address: ADDRESS, urls: [] };
const hostNamed = (node: string): ManagedCluster =>
  new ManagedCluster({ stateDir: join(folder, node), node, log: silentLog });

/** Starts the server for new hosts with a certificate of `issuer`. It presents `shown` as its authority. */
async function serve(context: TestContext, issuer: KeyPair, shown: KeyPair): Promise<void> {
  const refuse = (): Promise<never> => Promise.reject(new Error('not expected'));
  const server = await serveJoins({
    pair: await createHostPair(issuer, { name: 'member', addresses: [ADDRESS] }),
    authority: shown.certificate,
    ...{ admit: refuse, isRevoked: refuse, log: silentLog },
  });
  context.after(() => once(server.close(), 'close'));
}

/** Announces ADDRESS as a host of our cluster, which needs only the public certificate. */
async function announce(context: TestContext): Promise<void> {
  const announcer = hostNamed('announcer');
  await announcer.folder.write(membership, { authority: ours.certificate, certificate: '', key: '' });
  context.after(await announcer.announce([ADDRESS]));
}

/** Looks for the cluster at an address of the token, or only by mDNS. Returns the host, or why none was accepted. */
async function find(how: 'token' | 'mDNS'): Promise<string> {
  const token = await createToken(store, membership, how === 'token' ? [ADDRESS] : []);
  return hostNamed('new')
    .find(token, { seeds: [], addresses: how === 'mDNS' ? [ADDRESS] : [] })
    .then(
      ({ host }) => `found ${host}`,
      (error: Error) => String(error.cause),
    );
}

test('a new host finds a host of its cluster by the token, and by mDNS', async (context) => {
  await serve(context, ours, ours);
  await announce(context);
  await eventually(async () => assert.equal(await find('token'), `found ${ADDRESS}:2481`));
  await eventually(async () => assert.equal(await find('mDNS'), `found ${ADDRESS}`));
});

test('a new host refuses a machine with another authority than that of its token', async (context) => {
  await serve(context, foreign, foreign);
  await eventually(async () => assert.match(await find('token'), /belongs to another cluster/));
});

test('a new host refuses a machine that announces itself by mDNS with a copy of the authority', async (context) => {
  await serve(context, foreign, ours);
  await announce(context);
  await eventually(async () => assert.match(await find('mDNS'), /192\.0\.2\.1: .*(certificate|signature)/));
});
