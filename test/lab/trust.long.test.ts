/** Real clients trust weir's CA in a sandbox. They are the programs of this machine; one that it lacks is skipped. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { missing } from '../support/peers.ts';
import { IMAGE } from './containers.ts';
import type { LabHost } from './host.ts';
import { httpsLab } from './https-lab.ts';
import { HttpsServer, makeCertificate } from './https-sites.ts';
import { attempt, run } from './run.ts';
import { MACHINE_PROGRAMS, runSandbox, sandboxCommand } from './sandbox-lab.ts';

const lab = httpsLab('trust');
const GO = `package main
import ("net/http"; "os")
func main() { if _, err := http.Get(os.Args[1]); err != nil { panic(err) } }`;
const JAVA = `class Get { public static void main(String[] words) throws Exception {
  java.net.URI.create(words[0]).toURL().openStream().read(); } }`;
const GRPC = `import grpc; grpc.secure_channel(url.split('/')[2], grpc.ssl_channel_credentials()).unary_unary('/grpcio/call')(b'', timeout=20)`;

/** Returns the command that requests a URL, or undefined if this machine lacks the client. `folder` is mounted. */
type Client = (url: string, folder: string) => Promise<string[] | undefined>;

const CLIENTS: Record<string, Client> = {
  curl: (url) => present('/usr/bin/curl', '-sS', url),
  wget: (url) => present('/usr/bin/wget', '-O', '-', url),
  git: (url) => present('/usr/bin/git', 'ls-remote', url),
  apt: (url) =>
    present(
      '/usr/lib/apt/apt-helper',
      '-o',
      'APT::Sandbox::User=root',
      'download-file',
      url,
      '/dev/shm/file',
    ),
  node: async (url) => ['/node', '-e', `fetch('${url}')`],
  ssl: python('ssl', 'import urllib.request; urllib.request.urlopen(url)'),
  requests: python('requests', 'import requests; requests.get(url)'),
  httpx: python('httpx', 'import httpx; httpx.get(url, timeout=60)'),
  grpcio: python('grpc', GRPC),
  java: (url, folder) =>
    present('/usr/bin/java', '-XX:TieredStopAtLevel=1', written(folder, 'Get.java', JAVA), url),
  go: async (url, folder) => {
    const build = [
      'env',
      'CGO_ENABLED=0',
      'go',
      'build',
      '-o',
      join(folder, 'get'),
      written(folder, 'get.go', GO),
    ];
    return (await attempt(build)).code === 0 ? [join(folder, 'get'), url] : undefined;
  },
  cargo: async (url, folder) => {
    const copy =
      'cp -n "$(rustup which cargo 2>/dev/null || command -v cargo)" "$1/cargo"; test -e "$1/cargo"';
    if ((await attempt(['sh', '-c', copy, '-', folder])).code !== 0) return undefined;
    return [join(folder, 'cargo'), 'search', '--index', `sparse+${url}/`, 'serde'];
  },
};
/** These add the image's folder of roots to the bundle. */
const KEEPING = ['curl', 'wget', 'git', 'ssl', 'go', 'cargo'];

async function present(...command: string[]): Promise<string[] | undefined> {
  return existsSync(command[0] ?? '') ? command : undefined;
}

function python(module: string, program: string): Client {
  return async (url) =>
    (await attempt(['/usr/bin/python3', '-c', `import ${module}`])).code === 0
      ? ['/usr/bin/python3', '-c', `url = '${url}'; ${program}`]
      : undefined;
}

function written(folder: string, name: string, text: string): string {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

function flagsOf(host: LabHost): [folder: string, flags: string[]] {
  const folder = join(host.machine.folder, 'clients');
  mkdirSync(folder, { recursive: true });
  const own = ['-v', `${folder}:${folder}:ro`, '-v', `${process.execPath}:/node:ro`];
  return [folder, [...MACHINE_PROGRAMS, ...own, '-e', 'HOME=/dev/shm', '-e', 'PATH=/usr/sbin:/usr/bin:/bin']];
}

for (const [name, client] of Object.entries(CLIENTS)) {
  lab.test(`${name} trusts the CA without root, a shell or a writable root`, async (host, context) => {
    const [folder, flags] = flagsOf(host);
    const command = await client(`https://api.example/${name}`, folder);
    if (command === undefined) return context.skip(missing(name));
    const docker = [
      '--rm',
      '--read-only',
      '--user',
      '65534',
      '--cap-drop',
      'ALL',
      ...flags,
      IMAGE,
      ...command,
    ];
    const { stderr } = await runSandbox(host, ['--allow', 'api.example:443 GET|POST /.*'], docker);
    assert.match(
      lab.outside.server.seen.splice(0)[0]?.line ?? stderr,
      new RegExp(`^(GET|POST) api.example(:443)?/${name}`),
    );
  });
}

lab.test('update-ca-certificates works, and clients keep a root of the image beside the CA', async (host) => {
  const [folder, flags] = flagsOf(host);
  const root = await makeCertificate(folder, ['image-root']);
  using server = new HttpsServer(
    lab.outside.place,
    8443,
    await makeCertificate(folder, ['other.example'], root),
  );
  const rules = ['--allow', 'api.example:443 GET /.*, other.example:8443', '--no-inspect', 'other.example'];
  const local = ['--tmpfs', '/usr/local/share/ca-certificates'];
  await host.run(sandboxCommand(rules, ['-d', '--name', 'kept', ...flags, ...local, IMAGE, 'sleep', '1d']));
  const update = `mkdir -p /etc/ssl/certs; cp ${root.cert} /usr/local/share/ca-certificates; update-ca-certificates --fresh`;
  assert.match(await host.docker('exec', 'kept', 'sh', '-ec', update), /1 added/);
  const reached = [];
  for (const name of KEEPING) {
    for (const [url, seen] of [
      ['https://other.example:8443/', server.seen],
      ['https://api.example/', lab.outside.server.seen],
    ] as const) {
      const command = await CLIENTS[name]?.(url + name, folder);
      const { stderr } =
        command === undefined ? { stderr: '' } : await host.attemptDocker('exec', 'kept', ...command);
      reached.push(command === undefined || seen.splice(0).length > 0 || `${name} ${url}: ${stderr}`);
    }
  }
  assert.deepEqual(
    reached.filter((each) => each !== true),
    [],
  );
});

lab.test("Java's store has every certificate of the bundle", async (host, context) => {
  if (!existsSync('/usr/bin/keytool')) return context.skip(missing('Java'));
  const folder = `/proc/${host.machine.pid}/root/run/weir/ca`;
  const listed = await run([
    'keytool',
    '-list',
    '-keystore',
    join(folder, 'bundle.p12'),
    '-storepass',
    'changeit',
  ]);
  const count = readFileSync(join(folder, 'bundle.crt'), 'utf8').split('BEGIN').length - 1;
  assert.equal(listed.split('trustedCertEntry').length - 1, count);
});
