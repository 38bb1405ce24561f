/** Registries with one package each, at the URLs of the public ones. */
import { execFileSync } from 'node:child_process';
import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { json, type Pages, redirect } from './preset-lab.ts';

type Files = Record<string, string>;

export const sha256 = (data: string | Buffer): Buffer => createHash('sha256').update(data).digest();

/** Returns the file `../out` that a command makes of these files. */
export function packed(files: Files, command: string): Buffer {
  const folder = temporaryFolder();
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, 'in', path)), { recursive: true, mode: 0o755 });
    writeFileSync(join(folder, 'in', path), text);
  }
  execFileSync('sh', ['-c', command, 'sh', ...Object.keys(files)], { cwd: join(folder, 'in') });
  return readFileSync(join(folder, 'out'));
}

const tarOf = (files: Files): Buffer => packed(files, 'tar -czf ../out "$@"');
const ZIP =
  'import sys, zipfile\nwith zipfile.ZipFile("../out", "w") as z: [z.write(f) for f in sys.argv[1:]]';
export const zipOf = (files: Files): Buffer => packed(files, `python3 -c '${ZIP}' "$@"`);

export function npmPages(host: string): Pages {
  const manifest = { name: '@acme/hello', version: '1.0.0' };
  const body = tarOf({
    'package/package.json': JSON.stringify(manifest),
    'package/index.js': 'console.log("hello")',
  });
  const path = `${host}/@acme/hello/-/hello-1.0.0.tgz`;
  const dist = { tarball: `https://${path}`, shasum: createHash('sha1').update(body).digest('hex') };
  const versions = { '1.0.0': { ...manifest, dist } };
  const vulnerabilities = { info: 0, low: 0, moderate: 0, high: 0, critical: 0 };
  return {
    [`${host}/@acme%2fhello`]: json({ name: manifest.name, 'dist-tags': { latest: '1.0.0' }, versions }),
    [path]: { body },
    [`${host}/-/npm/v1/security/advisories/bulk`]: json({}),
    [`${host}/-/npm/v1/security/audits`]: json({
      actions: [],
      advisories: {},
      metadata: { vulnerabilities },
    }),
  };
}

export const WHEEL = 'files.pythonhosted.org/packages/ab/cd/hello-1.0-py3-none-any.whl';

export function pypiPages(): Pages {
  const body = zipOf({
    'hello.py': 'print("hello")',
    'hello-1.0.dist-info/METADATA': 'Metadata-Version: 2.1\nName: hello\nVersion: 1.0\n',
    'hello-1.0.dist-info/WHEEL': 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n',
    'hello-1.0.dist-info/RECORD': '',
  });
  const link = `<a href="https://${WHEEL}">${WHEEL.replace(/.*\//, '')}</a>`;
  return {
    'pypi.org/simple/hello/': { headers: { 'content-type': 'text/html' }, body: `<!DOCTYPE html>${link}` },
    [WHEEL]: { body },
    'upload.pypi.org/legacy/': {},
  };
}

function goHash(files: Files): string {
  const lines = Object.entries(files).map(([path, text]) => `${sha256(text).toString('hex')}  ${path}\n`);
  return `h1:${sha256(lines.join('')).toString('base64')}`;
}

/** A checksum database with one record. `key` is the value for GOSUMDB. */
function goSums(module: string, record: string): { pages: Pages; key: string } {
  const name = 'sum.golang.org';
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const key = Buffer.concat([Buffer.of(1), publicKey.export({ type: 'spki', format: 'der' }).subarray(-32)]);
  const id = sha256(Buffer.concat([Buffer.from(`${name}\n`), key])).subarray(0, 4);
  const leaf = sha256(`\0${record}`);
  const tree = `go.sum database tree\n1\n${leaf.toString('base64')}\n`;
  const signature = Buffer.concat([id, sign(undefined, Buffer.from(tree), privateKey)]).toString('base64');
  const pages = {
    [`${name}/lookup/${module}`]: { body: `0\n${record}\n${tree}\n— ${name} ${signature}\n` },
    [`${name}/tile/8/0/000.p/1`]: { body: leaf },
  };
  return { pages, key: `${name}+${id.toString('hex')}+${key.toString('base64')}` };
}

export function goPages(): { pages: Pages; key: string } {
  const [name, mod] = ['acme.example/hello', 'module acme.example/hello\n'];
  const files = { [`${name}@v1.0.0/go.mod`]: mod, [`${name}@v1.0.0/hello.go`]: 'package hello\n' };
  const record = `${name} v1.0.0 ${goHash(files)}\n${name} v1.0.0/go.mod ${goHash({ 'go.mod': mod })}\n`;
  const { pages, key } = goSums(`${name}@v1.0.0`, record);
  const [base, stored] = [
    `proxy.golang.org/${name}/@v/v1.0.0`,
    'storage.googleapis.com/proxy-golang-org-prod/a.zip',
  ];
  const proxy = {
    [`${base}.info`]: json({ Version: 'v1.0.0' }),
    [`${base}.mod`]: { body: mod },
    [`${base}.zip`]: redirect(`https://${stored}?Signature=a%2Fb`),
    [stored]: { body: zipOf(files) },
  };
  return { pages: { ...proxy, ...pages }, key };
}

export function cargoPages(): Pages {
  const manifest = '[package]\nname = "hello"\nversion = "1.0.0"\n';
  const body = tarOf({ 'hello-1.0.0/Cargo.toml': manifest, 'hello-1.0.0/src/lib.rs': '' });
  const cksum = sha256(body).toString('hex');
  return {
    'index.crates.io/config.json': json({ dl: 'https://static.crates.io/crates', api: 'https://crates.io' }),
    'index.crates.io/he/ll/hello': json({ name: 'hello', vers: '1.0.0', deps: [], cksum, features: {} }),
    'static.crates.io/crates/hello/1.0.0/download': { body },
    'crates.io/api/v1/crates': json({
      crates: [{ name: 'hello', max_version: '1.0.0' }],
      meta: { total: 1 },
    }),
  };
}

export function mavenPages(): Pages {
  const pom = (name: string): string =>
    `<project><modelVersion>4.0.0</modelVersion><groupId>acme</groupId><artifactId>${name}</artifactId>` +
    '<version>1</version><packaging>pom</packaging></project>';
  return {
    'repo.maven.apache.org/maven2/acme/parent/1/parent-1.pom': { body: pom('parent') },
    'plugins.gradle.org/m2/acme/plugin/1/plugin-1.pom': redirect(
      'https://plugins-artifacts.gradle.org/acme/1.pom',
    ),
    'plugins-artifacts.gradle.org/acme/1.pom': { body: pom('plugin') },
  };
}

export function aptPages(base: string): Pages {
  const control = 'Package: hello\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: a\n';
  const body = packed({ 'DEBIAN/control': control }, 'dpkg-deb --build . ../out');
  const list = `${control}Filename: pool/hello.deb\nSize: ${body.length}\nSHA256: ${sha256(body).toString('hex')}\n`;
  return {
    [`${base}/dists/stable/main/binary-all/Packages`]: { body: list },
    [`${base}/pool/hello.deb`]: { body },
  };
}

/** Serves a repository with the file `hello` by Git's smart protocol. */
export function gitPages(url: string, folder: string, hello: string): Pages {
  const git = (words: string, input?: Buffer): Buffer =>
    execFileSync('git', words.split(' '), { cwd: folder, input });
  mkdirSync(folder);
  writeFileSync(join(folder, 'hello'), hello);
  for (const words of ['init -q', 'add .', '-c user.name=a -c user.email=a@a commit -qm a']) git(words);
  return {
    [`${url}/info/refs`]: (request) => {
      const service = request.url?.endsWith('receive-pack') ? 'receive-pack' : 'upload-pack';
      const title = `# service=git-${service}\n`;
      const refs = git(`${service} --stateless-rpc --advertise-refs .`).toString();
      return {
        headers: { 'content-type': `application/x-git-${service}-advertisement` },
        body: `${(title.length + 4).toString(16).padStart(4, '0')}${title}0000${refs}`,
      };
    },
    [`${url}/git-upload-pack`]: (_request, body) => ({
      headers: { 'content-type': 'application/x-git-upload-pack-result' },
      body: git('upload-pack --stateless-rpc .', body),
    }),
  };
}

/** A model with one file behind a redirect to the CDN, and one in Xet's storage. Both contain `hello`. */
export function hubPages(): Pages {
  const [hub, hash] = ['huggingface.co/api/models/acme/model', 'a'.repeat(64)];
  const file = { 'x-repo-commit': 'b'.repeat(40), 'x-linked-size': '5' };
  // one chunk without compression: version, length, scheme, length
  const chunk = Buffer.concat([Buffer.of(0, 5, 0, 0, 0, 5, 0, 0), Buffer.from('hello')]);
  const range = { start: 0, end: 1 };
  const source = {
    range,
    url: 'https://transfer.xethub.hf.co/xorb',
    url_range: { start: 0, end: chunk.length - 1 },
  };
  const access = { casUrl: 'https://cas-server.xethub.hf.co', accessToken: 't', exp: 4_000_000_000 };
  return {
    'huggingface.co/acme/model/resolve/main/lfs': redirect('https://us.aws.cdn.hf.co/lfs', {
      ...file,
      'x-linked-etag': 'c',
    }),
    'us.aws.cdn.hf.co/lfs': { body: 'hello' },
    'huggingface.co/acme/model/resolve/main/xet': redirect('https://cas-bridge.xethub.hf.co/xet', {
      ...{ ...file, 'x-linked-etag': 'd', 'x-xet-hash': hash },
      link: `<https://${hub}/xet-read-token/main>; rel="xet-auth"`,
    }),
    [`${hub}/xet-read-token/main`]: {
      headers: {
        'x-xet-cas-url': access.casUrl,
        'x-xet-access-token': 't',
        'x-xet-token-expiration': `${access.exp}`,
      },
      body: JSON.stringify(access),
    },
    [`cas-server.xethub.hf.co/v1/reconstructions/${hash}`]: ({ headers }) =>
      /^bytes=[1-9]/.test(headers.range ?? '')
        ? { status: 416 }
        : json({
            offset_into_first_range: 0,
            terms: [{ hash, unpacked_length: 5, range }],
            fetch_info: { [hash]: [source] },
          }),
    'transfer.xethub.hf.co/xorb': { status: 206, body: chunk },
    [`${hub}/paths-info/main`]: json([{ type: 'file', path: 'lfs', size: 5, oid: 'c' }]),
  };
}

/** The channel `acme`, whose package is behind a redirect to Anaconda's bucket. */
export function condaPages(): Pages {
  const index = { name: 'hello', version: '1.0', build: '0', build_number: 0, depends: [], subdir: 'noarch' };
  const files = { hello: 'installed', 'info/index.json': JSON.stringify(index), 'info/files': 'hello\n' };
  const body = packed(files, 'tar -cjf ../out "$@"');
  const [file, stored] = ['hello-1.0-0.tar.bz2', 'binstar-cio-packages-prod.s3.amazonaws.com/a/b'];
  const record = { ...index, size: body.length, sha256: sha256(body).toString('hex') };
  const list = (packages: object): Buffer => execFileSync('zstd', { input: JSON.stringify({ packages }) });
  return {
    'conda.anaconda.org/acme/noarch/repodata.json.zst': { body: list({ [file]: record }) },
    'conda.anaconda.org/acme/linux-64/repodata.json.zst': { body: list({}) },
    [`conda.anaconda.org/acme/noarch/${file}`]: redirect(`https://${stored}?X-Amz-Credential=a%2Fb`),
    [stored]: { body },
  };
}

/** The run 1 of a workflow of acme/app. The log of its job `build` is `hello`. */
export function workflowPages(): Pages {
  const [actions, logs] = [
    'api.github.com/repos/acme/app/actions',
    'results-receiver.actions.githubusercontent.com/rest/runs/1/logs',
  ];
  const done = { status: 'completed', conclusion: 'success' };
  return {
    [`${actions}/runs/1`]: json({
      id: 1,
      workflow_id: 2,
      jobs_url: `https://${actions}/runs/1/jobs`,
      ...done,
    }),
    [`${actions}/workflows/2`]: json({ id: 2, name: 'ci' }),
    [`${actions}/runs/1/jobs`]: json({
      jobs: [{ id: 3, name: 'build', steps: [{ name: 'test', number: 1, ...done }], ...done }],
    }),
    [`${actions}/runs/1/logs`]: redirect(`https://${logs}?signature=a`),
    [logs]: { body: zipOf({ 'build/1_test.txt': 'hello\n' }) },
  };
}
