import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { createSecureContext, rootCertificates } from 'node:tls';
import { temporaryFolder } from '../../../base/core/folder.test-support.ts';
import { createLog, describeError } from '../../../base/core/index.ts';
import { loadSigning } from '../../../cluster/index.ts';
import { Authority, requireRoot, trustFolderPath, writeMountedFile } from './authority.ts';
import type { AuthorityOptions } from './authority.ts';
import { ServerIssuer } from './server-issuer.ts';
import { TRUST_TARGET } from './trust.ts';

const DAY_MS = 86_400_000;
const [FIRST = '', SECOND = '', THIRD = ''] = rootCertificates.map((text) =>
  new X509Certificate(text).toString(),
);

/** Creates the folders of a host whose only trusted root is FIRST. */
function hostOf() {
  const folder = temporaryFolder();
  const path = (name: string): string => join(folder, name);
  mkdirSync(path('state'));
  writeFileSync(path('roots'), `# a comment\n${FIRST}`);
  const open = (options: Partial<AuthorityOptions> = {}): Promise<Authority> =>
    Authority.open({
      ...{ stateDir: path('state'), runDir: path('run'), hostRoots: [path('missing'), path('roots')] },
      ...{ upstreamCa: undefined, log: createLog({ level: 'error', format: 'text' }), ...options },
    });
  /** Whether OpenSSL's strict check accepts a chain for a name. */
  const accepts = (trusted: string, chain: string, name: string): boolean => {
    writeFileSync(path('trusted'), trusted);
    writeFileSync(path('chain'), chain);
    const files = ['-trusted', path('trusted'), '-untrusted', path('chain'), path('chain')];
    const strict = ['-x509_strict', '-purpose', 'sslserver', '-verify_hostname', name];
    return spawnSync('openssl', ['verify', ...strict, ...files]).status === 0;
  };
  const file = path('run/ca/bundle.crt');
  return { path, open, accepts, file, bundle: () => readFileSync(file, 'utf8') };
}

function countChanges(authority: Authority): () => number {
  let count = 0;
  authority.onChanged.add(() => void count++);
  return () => count;
}

test('signs certificates that pass a strict check, also for long names', async () => {
  const { open, accepts, bundle } = hostOf();
  const authority = await open();
  for (const name of ['api.example.com', `${'a'.repeat(63)}.${'b'.repeat(63)}.example.com`, 'a_b.example']) {
    const chain = await authority.certificateFor(name.toUpperCase());
    createSecureContext({ cert: chain, key: chain }); // throws for a key of another certificate
    assert.ok(accepts(bundle(), chain, name), name);
    assert.ok(!accepts(bundle(), chain, 'other.example.com'));
    assert.ok(Date.parse(new X509Certificate(chain).validFrom) < Date.now() - DAY_MS);
    assert.equal(await authority.certificateFor(name), chain);
  }
  await assert.rejects(authority.certificateFor('a,O=b'), /is no name/);
});

test('signs for an address, and for a time after 2049', async () => {
  const period = { notBefore: new Date('2049-12-31T23:59:59Z'), notAfter: new Date('2050-01-01T00:00:00Z') };
  const root = await (await loadSigning()).RootIssuer.createRoot('root', period);
  for (const address of ['192.0.2.1', '2001:db8::1']) {
    const made = new X509Certificate(new ServerIssuer(root).createPair(address, period).certificate);
    const issuer = new X509Certificate(root.certificate);
    assert.deepEqual(
      [made.checkIP(address), made.checkIssued(issuer), made.verify(issuer.publicKey), made.ca],
      [address, true, true, false],
    );
    assert.deepEqual({ notBefore: new Date(made.validFrom), notAfter: new Date(made.validTo) }, period);
  }
});

test('keeps its key private and the bundle public, and changes neither at a restart', async () => {
  const { path, open, file, bundle } = hostOf();
  const umask = process.umask(0o077);
  const first = await open().finally(() => process.umask(umask));
  const modes = ['state/authority.pem', 'run/ca', 'run/ca/bundle.crt', 'run/ca/ca.crt'];
  assert.deepEqual(
    modes.map((name) => statSync(path(name)).mode & 0o777),
    [0o600, 0o755, 0o644, 0o644],
  );
  assert.equal(readFileSync(path('run/ca/ca.crt'), 'utf8'), first.certificate());
  const { ino, mtimeMs } = statSync(file);
  await open();
  assert.equal(bundle(), FIRST + first.certificate());
  assert.deepEqual([statSync(file).ino, statSync(file).mtimeMs], [ino, mtimeMs]);
});

test('after a rotation, the old bundle accepts new certificates, and the new bundle refuses old ones', async () => {
  const { open, accepts, file, bundle } = hostOf();
  const authority = await open();
  const [{ ino }, oldBundle, oldChain] = [statSync(file), bundle(), await authority.certificateFor('a.test')];
  const seen: string[] = [];
  authority.onChanged.add(async () => {
    await authority.certificateFor('a.test');
    seen.push(bundle());
  });
  for (let round = 0; round < 2; round++) await authority.rotate();
  assert.equal(seen[0], oldBundle, 'the proxy gets the chain before containers get the bundle');
  assert.equal(statSync(file).ino, ino);
  const chain = await (await open()).certificateFor('a.test');
  assert.deepEqual(
    [...seen, bundle()].map((trusted) => accepts(trusted, chain, 'a.test')),
    [false, true, true],
  );
  assert.ok(!accepts(bundle(), oldChain, 'a.test'));
});

test('renews a certificate after a month, and if the clock was set back', async () => {
  let now = Date.now();
  const authority = await hostOf().open({ clock: { now: () => now } });
  const changes = countChanges(authority);
  const texts = new Set([await authority.certificateFor('a.test')]);
  for (const [days, count] of [
    [29, 0],
    [2, 1],
    [-31, 2],
  ] as const) {
    now += days * DAY_MS;
    await authority.refresh();
    texts.add(await authority.certificateFor('a.test'));
    assert.deepEqual([changes(), texts.size], [count, count + 1]);
  }
});

test("follows the host's roots, and leaves its own root out of them", async () => {
  const { path, open, bundle } = hostOf();
  const authority = await open();
  const changes = countChanges(authority);
  writeFileSync(path('roots'), SECOND + authority.certificate());
  await authority.refresh();
  assert.deepEqual([authority.roots(), bundle(), changes()], [SECOND, SECOND + authority.certificate(), 1]);
  assert.ok(
    (await open({ hostRoots: [] })).roots().includes(THIRD),
    'those of Node.js on a host without roots',
  );
});

test('repairs a bundle that is a folder, a link or changed', async () => {
  const { path, open, file, bundle } = hostOf();
  mkdirSync(file, { recursive: true });
  const authority = await open();
  const expected = FIRST + authority.certificate();
  assert.equal(bundle(), expected);
  writeFileSync(file, expected + SECOND);
  await authority.refresh();
  assert.equal(bundle(), expected);
  rmSync(file);
  writeFileSync(path('other'), 'other');
  symlinkSync(path('other'), file);
  await authority.refresh();
  assert.deepEqual([bundle(), readFileSync(path('other'), 'utf8')], [expected, 'other']);
});

test('works while its folders cannot be written, and stores the authority later', async () => {
  const { path, open, bundle } = hostOf();
  rmSync(path('state'), { recursive: true });
  writeFileSync(path('run'), '');
  const authority = await open();
  const certificate = authority.certificate();
  assert.match(authority.status().message ?? '', /^cannot store .*; cannot write the certificates/);
  await assert.rejects(authority.rotate(), { code: 'AUTHORITY_FAILED' });
  mkdirSync(path('state'));
  rmSync(path('run'));
  await authority.refresh();
  assert.deepEqual([authority.status().state, bundle()], ['ok', FIRST + certificate]);
  assert.equal((await open()).certificate(), certificate);
});

test('signs nothing with a damaged file, until a rotation replaces it', async () => {
  const { path, open, bundle } = hostOf();
  writeFileSync(path('state/authority.pem'), 'damaged');
  const authority = await open();
  assert.equal(bundle(), FIRST);
  await assert.rejects(
    authority.certificateFor('a.test'),
    /authority.pem: it has no certificate.*weir ca rotate/,
  );
  await authority.rotate();
  assert.deepEqual([authority.status().state, bundle()], ['ok', FIRST + authority.certificate()]);
});

test('takes only the certificates of upstream-ca, however the file was saved', async () => {
  const { path, open, bundle } = hostOf();
  const key = (await (await open()).certificateFor('a.test')).replace(/^[^]*END CERTIFICATE-----/, '');
  const forms = [
    `\uFEFF${SECOND.replaceAll('\n', '\r\n').trim()}`,
    `subject=CN = a-b\n${SECOND.replaceAll('\n', '\n  ')}${key}`,
    SECOND.replaceAll('\n', ' '),
    Buffer.from(`\uFEFF${SECOND}`, 'utf16le'),
    new X509Certificate(SECOND).raw,
  ];
  for (const form of forms) {
    writeFileSync(path('upstream'), form);
    const authority = await open({ upstreamCa: path('upstream') });
    assert.equal(bundle(), FIRST + SECOND + authority.certificate());
  }
});

test('refuses a bad upstream-ca at the start, and stops trusting one that becomes bad', async () => {
  const { path, open } = hostOf();
  const upstreamCa = path('upstream');
  const reason = (file = upstreamCa) => open({ upstreamCa: file }).then(() => '', describeError);
  assert.match(await reason(), /^--upstream-ca: cannot read .*ENOENT/);
  assert.match(await reason(path('state')), /state is not a file/);
  writeFileSync(upstreamCa, 'text');
  assert.match(await reason(), /upstream contains no certificate/);
  writeFileSync(upstreamCa, SECOND + THIRD.slice(0, 200));
  assert.match(await reason(), /certificate 2 in .* is damaged/);
  writeFileSync(upstreamCa, SECOND + THIRD);
  const authority = await open({ upstreamCa });
  assert.equal(authority.roots(), FIRST + SECOND + THIRD);
  rmSync(upstreamCa);
  await authority.refresh();
  assert.deepEqual([authority.roots(), authority.status().state], [FIRST, 'warning']);
});

test('warns about an upstream-ca without a root, unless a root of the host has issued it', async () => {
  const { path, open } = hostOf();
  const upstreamCa = path('upstream');
  const { RootIssuer } = await loadSigning();
  const period = { notBefore: new Date(), notAfter: new Date(Date.now() + DAY_MS) };
  const root = await RootIssuer.createRoot('company', period);
  writeFileSync(upstreamCa, new ServerIssuer(root).createPair('a.test', period).certificate);
  const authority = await open({ upstreamCa });
  assert.equal(authority.status().state, 'warning');
  assert.match(authority.status().message, /upstream contains no root certificate.*CN=company/);
  writeFileSync(path('roots'), root.certificate);
  await authority.refresh();
  assert.equal(authority.status().state, 'ok');
});

test('an image with roots of its own gets a bundle that follows rotations and outlasts a reboot', async () => {
  const { path, open } = hostOf();
  const authority = await open();
  assert.equal(authority.trustFolderWith([FIRST]), TRUST_TARGET);
  const target = authority.trustFolderWith([FIRST, SECOND]);
  const folder = target.replace(TRUST_TARGET, path('run/ca'));
  const check = (): void =>
    assert.equal(readFileSync(join(folder, 'bundle.crt'), 'utf8'), FIRST + SECOND + authority.certificate());
  check();
  assert.ok(readFileSync(join(folder, 'env'), 'utf8').includes(`SSL_CERT_FILE=${target}/bundle.crt\n`));
  await authority.rotate();
  check();
  rmSync(folder, { recursive: true });
  await authority.refresh();
  check();
  rmSync(path('run'), { recursive: true });
  await open();
  check();
});

test('a refresh without a change writes no key and calls no listener; a repaired file does', async () => {
  const { path, open } = hostOf();
  const file = path('state/authority.pem');
  writeFileSync(`${file}.4194305-1.tmp`, 'of an interrupted write');
  const first = await open();
  const [{ ino }, content, changes] = [statSync(file), readFileSync(file), countChanges(first)];
  await first.refresh();
  assert.deepEqual([statSync(file).ino, changes(), readdirSync(path('state'))], [ino, 0, ['authority.pem']]);
  await open();
  assert.equal(statSync(file).ino, ino);

  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  writeFileSync(file, privateKey.export({ type: 'pkcs8', format: 'pem' }) + first.certificate());
  const second = await open();
  assert.throws(() => second.certificate(), { code: 'AUTHORITY_FAILED', message: /key does not belong/ });
  let isNotified = false;
  second.onChanged.add(() => setImmediate().then(() => void (isNotified = true)));
  writeFileSync(file, content);
  await second.refresh();
  assert.deepEqual([second.certificate(), isNotified], [first.certificate(), true]);
});

test('a bundle that has another mode, or other bytes of the same length, is repaired', async () => {
  const { open, file, bundle } = hostOf();
  await open();
  const expected = bundle();
  writeFileSync(file, expected.toLowerCase());
  chmodSync(file, 0o666);
  await open();
  assert.deepEqual([bundle(), statSync(file).mode & 0o777], [expected, 0o644]);
});

test('a name that is too long for the subject is only among the alternative names', async () => {
  const authority = await hostOf().open();
  const subject = async (name: string) => new X509Certificate(await authority.certificateFor(name)).subject;
  assert.deepEqual(
    [await subject('a.test'), await subject(`${'a'.repeat(60)}.test`)],
    ['O=weir\nCN=a.test', 'O=weir'],
  );
});

test('a root with another kind of key signs nothing', () => {
  const certificate = rootCertificates.find(
    (pem) => new X509Certificate(pem).publicKey.asymmetricKeyType === 'rsa',
  )!;
  assert.throws(() => new ServerIssuer({ certificate, key: '' }), { code: 'AUTHORITY_FAILED' });
});

test("containers mount the folder by the host's path, also with the managed plugin", () => {
  for (const runDir of ['/run/weir', '/host/run/weir'])
    assert.equal(trustFolderPath({ runDir }), '/run/weir/ca');
});

test('one root, or one certificate that a root of the host has issued, is enough for upstream-ca', async () => {
  const { RootIssuer } = await loadSigning();
  const period = { notBefore: new Date(), notAfter: new Date(Date.now() + DAY_MS) };
  const [root, unknown] = [
    await RootIssuer.createRoot('company', period),
    await RootIssuer.createRoot('unknown', period),
  ];
  const [issued, stray] = [root, unknown].map(
    (each) => new ServerIssuer(each).createPair('a.test', period).certificate,
  ) as [string, string];
  requireRoot('file', stray + root.certificate, '');
  requireRoot('file', stray + issued, FIRST + root.certificate);
  assert.throws(() => requireRoot('file', stray + issued, FIRST), { code: 'CONFIG_INVALID' });
});

test('a certificate has the encodings that strict clients require: short lengths, and two digits for years before 2050', async () => {
  const period = { notBefore: new Date('2049-12-31T23:59:59Z'), notAfter: new Date('2050-01-01T00:00:00Z') };
  const root = await (await loadSigning()).RootIssuer.createRoot('root', period);
  const { raw } = new X509Certificate(new ServerIssuer(root).createPair('a.test', period).certificate);
  assert.ok(raw.includes('\x30\x20\x17\x0d491231235959Z\x18\x0f20500101000000Z', 0, 'latin1'));
});

test('writing a file for containers leaves no descriptor open', () => {
  const file = hostOf().path('roots');
  writeMountedFile(file, 'text');
  const links = readdirSync('/proc/self/fd').map((fd) => `/proc/self/fd/${fd}`);
  const { ino, dev } = statSync(file);
  const opened = links.map((link) => statSync(link, { throwIfNoEntry: false }));
  assert.deepEqual(
    opened.filter((each) => each?.ino === ino && each.dev === dev),
    [],
  );
});

test('a root whose file was deleted is stored again', async () => {
  const { open, path } = hostOf();
  const authority = await open();
  const stored = readFileSync(path('state/authority.pem'), 'utf8');
  rmSync(path('state/authority.pem'));
  await authority.refresh();
  assert.equal(readFileSync(path('state/authority.pem'), 'utf8'), stored);
});
