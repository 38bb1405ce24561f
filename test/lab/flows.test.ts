/** Tests that each connection, dropped packet and DNS query of a controlled run is exactly one flow, with names. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { callApi, setPolicy } from './api.ts';
import { IMAGE, start } from './containers.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { Lan } from './lan.ts';
import { sleep, until } from './run.ts';
import { plugIn, scene } from './scene.ts';

const DNS_SERVER = fileURLToPath(new URL('./dns-server.js', import.meta.url));
const OUTSIDE = '192.168.86.2';
const COMPOSE = ['com.docker.compose.project=shop', 'com.docker.compose.service=web'];

let segment: Lan | undefined;
let web = '';

const { test } = scene('dual stack', async (host) => {
  segment = await Lan.start('flows-lan');
  const outside = await segment.neighbour('flows-out', `${OUTSIDE}/24`);
  outside.background(['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share']);
  await once(outside.background([process.execPath, DNS_SERVER, `api.test=${OUTSIDE}`]).stdout!, 'data');
  await plugIn(host, { segment, address: '192.168.86.1/24', gateway: OUTSIDE });
  await host.docker('network', 'create', ...DRIVERS, 'shop');
  web = await start(host, 'shop-web-1', {
    network: 'shop',
    labels: [...COMPOSE, 'weir.ingress=client:80'],
  });
});
after(async () => {
  await segment?.[Symbol.asyncDispose]();
});

/** Runs a script in a container that is removed at once. Returns its flows, up to a last one that marks the end. */
async function flowsOf(host: LabHost, name: string, script: string, ...flags: string[]): Promise<api.Flow[]> {
  const options = ['--rm', '--name', name, '--network', 'shop', '--dns', OUTSIDE, ...flags];
  await host.docker('run', ...options, IMAGE, 'sh', '-c', `${script}; curl -m 0.1 ${web}:9; true`);
  let flows: api.Flow[] = [];
  await until('the last flow is recorded', async () => {
    const socket = ['--unix-socket', '/run/weir/weir.sock'];
    const text = await host.run(['curl', '-sf', ...socket, '--json', '{}', 'http://weir/v1/flows']);
    const records = text
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line) as api.FlowRecord);
    flows = records.filter((each) => 'source' in each).filter(({ source }) => source.containerName === name);
    return flows.some(({ destination }) => destination.port === 9);
  });
  return flows.filter(({ destination }) => destination.port !== 9);
}

function counted(flows: api.Flow[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { type, verdict, protocol, destination, dns, dnsName } of flows) {
    const to =
      dns?.query ?? dnsName ?? destination.composeService ?? destination.dnsNames?.join() ?? destination.ip;
    const key = `${type} ${verdict} ${protocol} ${to}`;
    counts[key] = (counts[key] ?? 0) + 1;
  }
  return counts;
}

test('connections and dropped packets of a short container are one flow each', async (host) => {
  const script = `for i in $(seq 25); do curl -s ${web}; done; ping -c 3 -i 0.05 -W 1 ${web}`;
  const flows = await flowsOf(host, 'client', script);
  assert.deepEqual(counted(flows), { 'policy-verdict allowed TCP web': 25, 'drop dropped ICMPv4 web': 3 });
  const [local] = await callApi<api.FlowHost[]>(host, '/v1/flows/hosts');
  const { node, source, destination, egress, ruleLabels } = flows[0]!;
  assert.deepEqual([node, source.node, destination.node], [local?.node, local?.node, local?.node]);
  assert.deepEqual([destination.containerName, destination.composeProject], ['shop-web-1', 'shop']);
  assert.deepEqual([source.process?.command, egress?.verdict, local?.lost], ['curl', 'allowed', 0]);
  assert.match(ruleLabels.join(), /weir\.ingress/);
});

test('a container without rules gets the name that it has resolved, in flows and in suggestions', async (host) => {
  const flows = await flowsOf(host, 'free', 'curl -4s api.test');
  assert.deepEqual(counted(flows.filter(({ type, protocol }) => type === 'dns' || protocol === 'TCP')), {
    'dns allowed UDP api.test': 1,
    'policy-verdict allowed TCP api.test': 1,
  });
  const suggestions = await callApi<api.PolicySuggestion[]>(host, '/v1/policy/suggestions');
  assert.deepEqual(suggestions.find(({ name }) => name === 'free')?.egress, ['api.test:80']);
});

test('a refused query is one flow', async (host) => {
  const flows = await flowsOf(
    host,
    'bound',
    'nslookup -type=a other.test.',
    '--label',
    'weir.egress=api.test:80',
  );
  assert.deepEqual(counted(flows.filter(({ dns, dnsName }) => (dns?.query ?? dnsName) !== undefined)), {
    'drop dropped UDP other.test': 1,
  });
});

test.long('a change of policy does not record an open connection again', async (host) => {
  const running = flowsOf(host, 'steady', `ping -c 30 -i 0.05 ${OUTSIDE}`);
  const state = { isRunning: true };
  const done = running.finally(() => (state.isRunning = false));
  for (let at = 0; state.isRunning; at++) {
    await setPolicy(host, [{ endpointSelector: { matchLabels: { other: `n${at}` } }, ingress: [{}] }]);
    await sleep(100);
  }
  assert.deepEqual(counted(await done), { [`policy-verdict allowed ICMPv4 ${OUTSIDE}`]: 1 });
});
