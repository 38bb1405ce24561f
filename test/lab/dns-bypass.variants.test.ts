/** Tests that a container with rules by DNS name has no way around them, and that the monitor shows each attempt. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { reachable, remove, start } from './containers.ts';
import { debianProgram, MOUNT } from './debian-program.ts';
import { CONTAINER, dnsLab, EGRESS, HOST, NETWORK, SERVERS } from './dns-lab.ts';
import { WEIR } from './host.ts';
import type { LabHost } from './host.ts';
import { create } from './network-tests.ts';
import { until } from './run.ts';

const bypass = dnsLab('dns-bypass');
const DENIED = 'Policy denied';
const DENYLIST = 'Policy denied by denylist';

/** Attempts by URL, each with the destination and the reason that the monitor shows. */
const ATTEMPTS: Record<string, [string, string]> = {
  // no allowed name has resolved to these
  [`http://${SERVERS.dnsmasq}`]: [SERVERS.dnsmasq, DENIED],
  [`http://${SERVERS.unbound}:853`]: [`${SERVERS.unbound}:853`, DENIED],
  [`https://${SERVERS.unbound}`]: [`${SERVERS.unbound}:443`, DENIED],
  // allowed names that resolve to addresses which no external name may have
  'http://host.example': [HOST, DENIED],
  'http://mapped.example': [HOST, DENIED],
  'http://bridge.example': ['172.17.0.1', DENIED],
  'http://container.example': [CONTAINER, DENIED],
  'http://link-local.example': ['169.254.7.7', DENIED],
  'http://metadata.example': ['169.254.169.254', DENYLIST],
  'http://metadata6.example': ['fd00:ec2::254', DENYLIST],
  'http://translated.example': ['64:ff9b::a9fe:a9fe', DENIED],
};

/** Waits until the monitor has shown a drop. */
type Shown = (text: string, reason: string) => Promise<void>;
let monitor: Promise<Shown> | undefined;

async function watch(host: LabHost): Promise<Shown> {
  const running = host.machine.background([WEIR, 'monitor', '--type', 'drop', '-j']);
  let output = '';
  running.stdout?.on('data', (text: Buffer) => (output += text.toString()));
  await until('the monitor is connected', async () =>
    /1 subscriber/.test(await host.weir('status').catch(() => '')),
  );
  const flows = (): api.Flow[] =>
    output
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as api.Flow);
  return async (text, reason) => {
    await until(`${text}: ${reason}`, async () =>
      flows().some((flow) => flow.summary.includes(text) && flow.reason === reason),
    );
  };
}

bypass.test('every way around is denied, and the monitor shows the reason', async (host) => {
  await start(host, 'target', { network: NETWORK, flags: ['--ip', CONTAINER] });
  const shown = await (monitor ??= watch(host));
  assert.deepEqual([...(await reachable(host, 'bind', Object.keys(ATTEMPTS)))], []);
  for (const [destination, reason] of Object.values(ATTEMPTS)) await shown(destination, reason);
  assert.equal(await host.docker('exec', 'bind', 'curl', '-s', 'http://api.example'), 'outside');
});

bypass.test(
  'only the DNS servers of the container answer, and only DNS passes on their port',
  async (host) => {
    const shown = await (monitor ??= watch(host));
    for (const flag of ['+notcp', '+tcp']) {
      const query = debianProgram('dig', `@${SERVERS.dnsmasq}`, flag, 'other.example');
      assert.match(await host.docker('exec', 'bind', ...query), /REFUSED[^]*Prohibited/);
    }
    await shown(`${SERVERS.dnsmasq}:53 udp other.example`, 'DNS query denied');
    await shown(`${SERVERS.dnsmasq}:53 tcp other.example`, 'DNS query denied');
    assert.equal((await reachable(host, 'bind', [`http://${SERVERS.bind}:53`])).size, 0);
  },
);

bypass.test('the DNS servers of a former container with the same address do not count', async (host) => {
  const query = debianProgram('dig', `@${SERVERS.unbound}`, 'api.example');
  const answers: string[] = [];
  for (const server of [SERVERS.unbound, SERVERS.dnsmasq]) {
    const flags = ['--ip', '10.99.0.201', '--dns', server, ...MOUNT];
    await start(host, 'successor', { network: NETWORK, labels: [EGRESS], flags });
    answers.push(await host.docker('exec', 'successor', ...query));
    await remove(host, 'successor');
  }
  assert.match(answers[0]!, /NOERROR/);
  assert.match(answers[1]!, /REFUSED/);
});

bypass.test('a container whose rules deny nothing may use any DNS server', async (host) => {
  const toPorts = [{ ports: [{ port: '53', protocol: 'ANY' }], rules: { dns: [{ matchPattern: '*' }] } }];
  const endpointSelector = { matchLabels: { app: 'free' } };
  await setPolicy(host, [{ endpointSelector, enableDefaultDeny: { egress: false }, egress: [{ toPorts }] }]);
  await start(host, 'learner', {
    network: NETWORK,
    labels: ['app=free'],
    flags: ['--dns', SERVERS.bind, ...MOUNT],
  });
  assert.match(
    await host.docker('exec', 'learner', ...debianProgram('dig', `@${SERVERS.unbound}`, 'api.example')),
    /NOERROR/,
  );
});

bypass.test('a name in a label does not open a DNS server on another network', async (host) => {
  await create(host, 'private');
  const server = await start(host, 'hidden', { network: 'private' });
  await start(host, 'curious', { network: NETWORK, labels: [EGRESS], flags: ['--dns', server, ...MOUNT] });
  assert.match(
    await host.docker('exec', 'curious', ...debianProgram('dig', `@${server}`, '+tries=1', 'api.example')),
    /REFUSED/,
  );
});

bypass.test(
  'forwarded queries reach no server that is closed for the client, also in audit mode',
  async (host) => {
    await start(host, 'auditor', { network: NETWORK, labels: [EGRESS], flags: MOUNT });
    await host.weir('endpoint', 'config', 'auditor', 'PolicyAuditMode=enable');
    await create(host, 'apart');
    await host.docker('network', 'create', 'bridged');
    const closed = await start(host, 'closed', { network: NETWORK, labels: ['weir.ingress=host'] });
    await start(host, 'trusting', { network: NETWORK, labels: [EGRESS], flags: ['--dns', closed, ...MOUNT] });
    for (const [client, server] of [
      ['trusting', closed],
      ['auditor', await start(host, 'apart', { network: 'apart' })],
      ['auditor', await start(host, 'bridged', { network: 'bridged' })],
    ] as const) {
      const dig = debianProgram('dig', `@${server}`, '+tries=1', 'api.example');
      assert.match(await host.docker('exec', client, ...dig), /REFUSED/, server);
    }
  },
);

bypass.test('the target of an alias resolves only for a container that has got the alias', async (host) => {
  await start(host, 'follower', {
    network: NETWORK,
    labels: [EGRESS],
    flags: ['--dns', SERVERS.bind, ...MOUNT],
  });
  const dig = (from: string, ...query: string[]): Promise<string> =>
    host.docker('exec', from, ...debianProgram('dig', `@${SERVERS.bind}`, ...query));
  assert.match(await dig('follower', 'edge.test'), /REFUSED/);
  assert.match(await dig('follower', 'cdn.example', 'CNAME'), /CNAME\s+edge\.test/);
  assert.match(await dig('follower', 'edge.test'), new RegExp(`A\\s+${SERVERS.dnsmasq}`));
  const curl = (...flags: string[]) => host.docker('exec', 'follower', 'curl', '-s', ...flags, 'edge.test');
  assert.equal(await curl('-H', 'Host: cdn.example'), 'outside');
  assert.match(await curl(), /^Access denied\r?\nweir: .* GET edge\.test:80\/$/);
  assert.match(await dig('bind', 'edge.test'), /REFUSED/);
});
