/** Tests the setting upstream-proxy with tinyproxy, in a network that has no other way to the sites. */
import assert from 'node:assert/strict';
import { after } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { startBridged, turnBridges } from './bridge-lab.ts';
import { Company, INTRANET, PASSWORD, PROXY, startTinyproxy, USER } from './company-lab.ts';
import { IMAGE, remove, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { BUNDLE, curl, NETWORK, setSecret, startClient } from './https-lab.ts';
import { lab } from './lab-test.ts';
import { runSandbox } from './sandbox-lab.ts';
import { isRunning, pidsOfProxy } from './proxies.ts';

const CREDENTIALS = '/etc/weir/proxy-credentials';
const THROUGH_PROXY = [
  ...['--upstream-proxy', 'http://proxy.corp.example:3128', '--upstream-proxy-credentials', CREDENTIALS],
  ...['--upstream-proxy-exceptions', `.corp.example, ${INTRANET}/32`],
];
const RULES = [
  'api.example:443 GET /v1/.*, plain.example, forged.example:443 GET /.*, missing.example',
  'wiki.corp.example:443, git.example:443, web.shop.example:8080',
].join();
const LABELS = [`weir.egress=${RULES}`, 'weir.secrets=key'];

const company = new Company();
const { test } = lab(
  () => company.start(),
  async (host) => {
    await write(host, CREDENTIALS, `\uFEFF# of the build hosts\r\n${USER}:${PASSWORD}\r\n`);
    await host.run(['cp', company.authority.cert, '/etc/weir/company.crt']);
    await Promise.all([host.image(IMAGE), restart(host, THROUGH_PROXY)]);
    await host.docker('network', 'create', ...DRIVERS, NETWORK);
    await setSecret(host, 'key', 'the-key', '--for', 'api.example', '--header', 'Authorization: Bearer {}');
    await startClient(host, 'agent', ...LABELS);
  },
);
after(() => company[Symbol.asyncDispose]());

async function write(host: LabHost, path: string, input: string): Promise<void> {
  await host.run(['sh', '-c', 'cat >"$0"', path], { input });
}

async function restart(host: LabHost, flags: string[]): Promise<void> {
  await host.killAgent();
  await host.agent(['--upstream-ca', '/etc/weir/company.crt', ...flags]);
}

async function statusOf(host: LabHost, component = 'upstream-proxy'): Promise<string> {
  const { components } = JSON.parse((await host.attemptWeir('status', '-o', 'json')).stdout) as api.Status;
  return `${components[component]?.state}: ${components[component]?.message}`;
}

function hasFlow(host: LabHost, pattern: RegExp): Promise<void> {
  return eventually(async () => assert.match(await host.weir('observe', '--type', 'l7'), pattern));
}

async function reachesAll(host: LabHost): Promise<void> {
  const urls = [
    'https://api.example/v1/a',
    'https://plain.example',
    'http://plain.example',
    'https://plain.example:8443',
  ];
  const results = await Promise.all(urls.map((url) => curl(host, 'agent', url)));
  assert.deepEqual(results, ['200 weir', '200 real', '200', '200 real']);
}

async function syntheticAddress(host: LabHost, name: string): Promise<string> {
  return host.docker('exec', 'agent', 'curl', '-so/dev/null', '-w%{remote_ip}', `https://${name}/v1/a`);
}

test('intercepted names, server names, plain HTTP and other ports pass the proxy by name', async (host) => {
  await reachesAll(host);
  assert.deepEqual(company.requests().toSorted(), [
    ...['CONNECT api.example:443', 'CONNECT plain.example:443', 'CONNECT plain.example:8443'],
    'GET http://plain.example/',
  ]);
  assert.equal(
    company.https.seen.find(({ line }) => line.includes('api.'))?.headers['authorization'],
    'Bearer the-key',
  );
  assert.equal(company.plain.at(-1)?.headers['proxy-authorization'], undefined);
  assert.equal(await statusOf(host), 'ok: allowed names are reached through proxy.corp.example:3128');
});

test("a container on one of Docker's bridges uses the proxy too", async (host) => {
  await turnBridges(host, true);
  await startBridged(host, 'bridged', { network: 'bridge', labels: LABELS, flags: ['--volume', BUNDLE] });
  assert.equal(await curl(host, 'bridged', 'https://api.example/v1/a'), '200 weir');
  assert.equal(await curl(host, 'bridged', 'https://plain.example'), '200 real');
  await host.docker('rm', '-f', 'bridged');
  await turnBridges(host, false);
});

test('an upload and further requests on one connection to port 80 arrive whole', async (host) => {
  const upload = 'head -c 5000000 /dev/zero | curl -s --data-binary @- plain.example/a?b=1 plain.example/c';
  assert.equal(await host.docker('exec', 'agent', 'sh', '-c', upload), 'okok');
  assert.deepEqual(
    company.plain.slice(-2).map(({ line, bytes }) => `${line} ${bytes}`),
    ['POST plain.example/a?b=1 5000000', 'POST plain.example/c 5000000'],
  );
});

test('what policy denies does not reach the proxy, and certificates of servers are verified', async (host) => {
  const [before, address] = [company.requests().length + 1, await syntheticAddress(host, 'plain.example')];
  assert.equal(await curl(host, 'agent', 'https://api.example/admin'), '403 weir');
  assert.equal(await curl(host, 'agent', 'https://other.example'), 'exit 6');
  assert.equal(
    await curl(host, 'agent', '--resolve', `other.example:443:${address}`, 'https://other.example'),
    'exit 35',
  );
  assert.equal(await curl(host, 'agent', '-H', 'Host: missing.example', 'http://plain.example'), '421');
  await startClient(host, 'unruled');
  assert.match(await curl(host, 'unruled', '-k', `https://${address}`), /^exit/);
  assert.equal(company.requests().length, before);
  assert.equal(await curl(host, 'agent', 'https://forged.example'), '503 weir');
  await hasFlow(host, /forged\.example.*certificate is for another name/);
});

test('exceptions by domain and by CIDR, and containers, are reached directly', async (host) => {
  const before = company.requests();
  await start(host, 'web.shop.example', { network: NETWORK, command: ['httpd', '-f', '-p', '8080'] });
  assert.equal(await curl(host, 'agent', 'https://wiki.corp.example'), '200 real');
  assert.equal(await curl(host, 'agent', 'https://git.example'), '200 real');
  await eventually(async () =>
    assert.equal(await curl(host, 'agent', 'http://web.shop.example:8080/none'), '404'),
  );
  assert.deepEqual(company.requests(), before);
});

test('a refused port and an unknown site are in the flows and in the status', async (host) => {
  assert.match(await curl(host, 'agent', 'https://plain.example:9443'), /^exit/);
  await hasFlow(host, /proxy\.corp\.example:3128 answers 403 Forbidden for plain\.example:9443/);
  assert.equal(await curl(host, 'agent', 'http://missing.example'), '502');
  assert.match(await statusOf(host), /^warning: .* answers 5\d\d .* for missing\.example:80; .* 403/);
});

test('a wrong password is a failure until the file is corrected', async (host) => {
  await write(host, CREDENTIALS, `${USER}:wrong`);
  await eventually(async () =>
    assert.equal(await curl(host, 'agent', 'https://api.example/v1/a'), '503 weir'),
  );
  assert.match(await statusOf(host), /^failure: .*does not accept the user or the password/);
  await hasFlow(host, /api\.example.*does not accept the user or the password/);
  await write(host, CREDENTIALS, `${USER}:${PASSWORD}`);
  await eventually(async () => assert.match(await statusOf(host), /^ok/));
  await reachesAll(host);
});

test('while the proxy is down, connections fail and the status says why', async (host) => {
  await company.stopProxy();
  assert.match(await statusOf(host), /^failure: .*3128 cannot be reached \(ECONNREFUSED\)/);
  assert.match(await curl(host, 'agent', 'https://plain.example'), /^exit/);
  assert.match(
    await host.docker('exec', 'agent', 'curl', '-s', 'plain.example'),
    /^weir: .*cannot be reached/,
  );
  await hasFlow(host, /plain\.example.*cannot be reached \(ECONNREFUSED\)/);
  await company.startProxy();
  await reachesAll(host);
  assert.match(await statusOf(host), /^ok/);
});

test('new connections pass while the agent is stopped, and the next agent keeps the connector', async (host) => {
  const [address, pids] = [await syntheticAddress(host, 'api.example'), pidsOfProxy(host, 'connector')];
  await host.killAgent();
  assert.equal(
    await curl(host, 'agent', '--resolve', `api.example:443:${address}`, 'https://api.example/v1/a'),
    '200 weir',
  );
  await restart(host, THROUGH_PROXY);
  await reachesAll(host);
  assert.deepEqual(pidsOfProxy(host, 'connector'), pids);
});

test('the agent restores a killed connector and its deleted device', async (host) => {
  for (const pid of pidsOfProxy(host, 'connector')) process.kill(pid, 'SIGKILL');
  await host.run(['ip', 'link', 'delete', 'weirup']);
  await eventually(() => reachesAll(host));
  assert.match(await statusOf(host), /^warning: the connector .* was restarted/);
});

test('the proxy is reached with direct host routing and a named uplink', async (host) => {
  await restart(host, [...THROUGH_PROXY, '--host-routing', 'direct', '--uplink', 'eth0']);
  await reachesAll(host);
});

test('a proxy on the loopback of the host works, and credentials in its URL are shown nowhere', async (host) => {
  const secret = 'local.pass-word';
  const lines = [`BasicAuth local ${secret}`, `Upstream http ${USER}:${PASSWORD}@${PROXY}:3128`];
  await startTinyproxy(host.machine, '127.0.0.1', lines);
  await write(host, '/etc/weir/weir.yaml', `upstream-proxy: http://local:${secret}@127.0.0.1:3128\n`);
  await restart(host, ['--log-level', 'debug']);
  await reachesAll(host);
  await host.attemptWeir('bugtool', '/run/bug.tar.gz');
  const archive = await host.run(['tar', '-xzOf', '/run/bug.tar.gz']);
  assert.match(archive, /upstream-proxy: http:\/\/\[hidden\]@127/);
  const shown = [await host.weir('config'), await statusOf(host), host.agentLog(Infinity), archive];
  for (const text of shown) assert.ok(!text.includes(secret));
});

test("the report on a sandbox names the proxy's refusal", async (host) => {
  await restart(host, THROUGH_PROXY);
  const command = ['--rm', IMAGE, 'curl', '-s', 'https://missing.example'];
  const { stderr } = await runSandbox(host, ['--allow', 'missing.example:443'], command);
  assert.match(stderr, /allowed, but failed[^]*connection to missing.example:443\s+.*proxy\.corp\.example/);
});

test('the proxy is reached after a reboot', async (host) => {
  await host.run(['rm', '/etc/weir/weir.yaml']);
  await host.reboot();
  await restart(host, THROUGH_PROXY);
  await host.startDockerd();
  await host.docker('start', 'agent');
  await reachesAll(host);
});

test('the status warns about a rule that allows the proxy in the variables of its container', async (host) => {
  const flags = ['--env', `https_proxy=http://${USER}:${PASSWORD}@proxy.corp.example:3128`];
  const options = { network: NETWORK, flags, command: ['sleep', '1d'] };
  await start(host, 'tight', { ...options, labels: ['weir.egress=plain.example:443'] });
  await start(host, 'leaky', { ...options, labels: ['weir.egress=proxy.corp.example:3128'] });
  const status = await statusOf(host, 'policy');
  assert.match(
    status,
    /^warning: .*; leaky: a rule of weir\.egress allows proxy\.corp\.example:3128, the proxy in https_proxy/,
  );
  assert.ok(!status.includes(PASSWORD) && !status.includes('tight'));
  await remove(host, 'leaky');
  assert.match(await statusOf(host, 'policy'), /^ok/);
});

test('without the setting, the connector and its device are removed', async (host) => {
  await restart(host, []);
  assert.deepEqual(pidsOfProxy(host, 'connector'), []);
  await eventually(async () =>
    assert.notEqual((await host.attempt(['ip', 'link', 'show', 'weirup'])).code, 0),
  );
});

test('weir cleanup ends the connector, and deletes its copy of the credentials', async (host) => {
  await restart(host, THROUGH_PROXY);
  await host.killAgent();
  const [pid] = pidsOfProxy(host, 'connector');
  assert.ok(pid !== undefined);
  await host.weir('cleanup');
  assert.ok(!isRunning(pid));
  assert.doesNotMatch(await host.run(['ip', 'link']), /weirup/);
  assert.notEqual((await host.attempt(['ls', '/run/weir/proxy'])).code, 0);
});
