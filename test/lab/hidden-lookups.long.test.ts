/**
 * A host whose DNS server has a loopback address, so that Docker forwards queries from the host, as Docker 28 always does.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { setPolicy } from './api.ts';
import { AgentProcess } from './agent-process.ts';
import { IMAGE, importLabImage, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import { LabHost, WEIR } from './host.ts';
import { Lan } from './lan.ts';
import { lab } from './lab-test.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const SERVER = '192.168.85.2';
/** Removes the programs for sockets, hides the root cgroup, and runs a command in a cgroup namespace below it. */
const CONTAINED = `set -e
  rm -rf /sys/fs/bpf/weir/sockets
  mkdir /run/cgroup; mount -t cgroup2 none /run/cgroup
  group=/run/cgroup/$(basename "$0"); mkdir -p "$group"; echo $$ >"$group/cgroup.procs"
  umount /run/cgroup
  exec unshare --cgroup --mount --propagation slave sh -c 'umount -l /sys/fs/cgroup; mount -t tmpfs none /proc/1; exec "$@"' - "$@"`;

let segment: Lan | undefined;
const names = lab(
  async () => {
    segment = await Lan.start('hidden-lan');
    const outside = await segment.neighbour('hidden-out', `${SERVER}/24`);
    outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
    const lan = { segment, address: '192.168.85.1/24', gateway: SERVER };
    return LabHost.start({ name: 'hidden', lan, resolvConf: 'nameserver 127.0.0.1\n' });
  },
  async (host) => {
    await once(
      host.machine.background([process.execPath, DNS_SERVER, `api.example=${SERVER}`]).stdout!,
      'data',
    );
    await importLabImage(host);
    await host.agent();
    await host.docker('network', 'create', ...DRIVERS, 'shop');
  },
);
after(() => segment?.[Symbol.asyncDispose]());

/** Runs a short job, and returns the HTTP status that it has got. */
function job(host: LabHost, name: string, url: string, ...flags: string[]): Promise<string> {
  const command = `curl -so /dev/null -w '%{http_code}' ${url}; true`;
  return host.docker(
    'run',
    '--rm',
    '--name',
    name,
    '--network',
    'shop',
    ...flags,
    IMAGE,
    'sh',
    '-c',
    command,
  );
}

function assertSuggested(host: LabHost, name: string, wanted: string): Promise<void> {
  return eventually(async () => {
    const all = await host.weirJson<api.PolicySuggestion[]>('policy', 'suggest');
    const found = all.find((each) => each.name === name);
    assert.deepEqual([found?.egress.join(', '), found?.notes], [wanted, undefined]);
  });
}

names.test(
  'suggests the names that a container without rules has resolved, over UDP and TCP',
  async (host) => {
    assert.equal(await job(host, 'nightly', 'api.example'), '404');
    await assertSuggested(host, 'nightly', 'api.example:80');
    assert.equal(await job(host, 'adopted', 'api.example', '--label', 'weir.egress=api.example:80'), '404');
    assert.equal(await job(host, 'streamed', 'api.example', '--env', 'RES_OPTIONS=use-vc'), '404');
    await assertSuggested(host, 'streamed', 'api.example:80');
  },
);

names.test('suggests the lookup of a name only for a container that has got an answer', async (host) => {
  assert.equal(await job(host, 'literal', `missing.example -o /dev/null ${SERVER}`), '000404');
  await assertSuggested(host, 'literal', `${SERVER}:80`);
  const lookup = (...flags: string[]): Promise<string> =>
    host.docker('run', '--rm', '--network', 'shop', ...flags, IMAGE, 'nslookup', '-type=a', 'api.example');
  await lookup('--name', 'checker');
  await assertSuggested(host, 'checker', 'api.example:53/udp');
  assert.match(await lookup('--label', 'weir.egress=api.example:53/udp'), new RegExp(SERVER));
});

names.test('flows and totals have the names, and no lookups of containers', async (host) => {
  await start(host, 'db', { network: 'shop' });
  await start(host, 'app', { network: 'shop' });
  for (const name of ['db', 'api.example']) await host.docker('exec', 'app', 'curl', '-s', name);
  await eventually(async () => assert.match(await host.weir('top'), /app .*api\.example/));
  const flows = await host.weir('observe', '--container', 'app', '-o', 'json');
  assert.match(flows, /"dnsNames":\["api\.example"\]/);
  assert.doesNotMatch(flows, /"query":"db/);
});

names.test(
  'an address that a container has resolved before the import of its name stays allowed',
  async (host) => {
    const dns = { toPorts: [{ ports: [{ port: '53' }], rules: { dns: [{ matchName: 'api.example' }] } }] };
    const egress = [{ toFQDNs: [{ matchName: 'api.example' }] }, dns];
    await setPolicy(host, [{ endpointSelector: { matchLabels: { 'weir:name': 'app' } }, egress }]);
    assert.equal(
      await host.docker('exec', 'app', 'curl', '-so', '/dev/null', '-w', '%{http_code}', SERVER),
      '404',
    );
    await setPolicy(host, []);
  },
);

names.test('DNS rules work if the agent lacks the root cgroup, as in LXC', async (host) => {
  await host.killAgent();
  const agent = new AgentProcess(
    host.machine.background(['sh', '-c', CONTAINED, host.machine.folder, WEIR, 'agent']),
  );
  await agent.ready();
  assert.match((await host.attemptWeir('status')).stdout, /root cgroup/);
  for (const flags of [[], ['--dns-opt', 'use-vc']]) {
    const label = (name: string): string[] => ['--label', `weir.egress=${name}:80`, ...flags];
    assert.equal(await job(host, 'bot', 'api.example', ...label('api.example')), '404');
    assert.equal(await job(host, 'bot', 'api.example', ...label('other.example')), '000');
  }
});
