/**
 * Everything that has worked still works under a suggestion. The stack is random: its services may use a
 * DNS server in a container, call each other directly or by the host's public name, call sites, and only look names up.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { SEED } from '../../base/core/seed.test-support.ts';
import { eventually } from '../../base/core/wait.test-support.ts';
import { callApi } from './api.ts';
import { CURL_RETRY, remove, start } from './containers.ts';
import { isNameRefused } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { isLong, Random } from './lab-test.ts';
import { Lan } from './lan.ts';
import { plugIn, scene } from './scene.ts';

const [HOST, OUTSIDE] = ['192.168.81.1', '192.168.81.2'];
const SITE = 'xn--bcher-kva.example';
const RECORDS = { 'public.example': HOST, [SITE]: OUTSIDE, 'mx.example': OUTSIDE.replace(/2$/, '3') };
const DNS_SERVER = [
  process.execPath,
  fileURLToPath(new URL('dns-server.js', import.meta.url)),
  ...Object.entries(RECORDS).map((record) => record.join('=')),
];

/** What a client can do. */
const ACTIONS = {
  direct: ['curl', '-sf', ...CURL_RETRY, 'server'],
  published: ['curl', '-sf', ...CURL_RETRY, 'public.example:8088'],
  site: ['curl', '-sf', ...CURL_RETRY, `${SITE}:8000`],
  lookup: ['nslookup', '-type=a', 'mx.example'],
};

interface Client {
  name: string;
  usesContainer: boolean;
  actions: string[][];
}

let lan: Lan;
after(() => lan[Symbol.asyncDispose]());

const { test } = scene('l7', async (host) => {
  lan = await Lan.start('suggest-names');
  const outside = await lan.neighbour('sites', `${OUTSIDE}/24`);
  await plugIn(host, { segment: lan, address: `${HOST}/24`, gateway: OUTSIDE });
  outside.background(['sh', '-c', 'echo site >/run/index.html; exec busybox httpd -f -p 8000 -h /run']);
  await once(outside.background(DNS_SERVER).stdout!, 'data');
  await host.setResolvConf(`nameserver ${OUTSIDE}\n`);
});

function randomClients(random: Random, prefix: string): Client[] {
  const all = Object.values(ACTIONS);
  const some = (at: number): Client => ({
    name: `${prefix}-${at}`,
    usesContainer: random.once(2),
    actions: all.filter(() => !random.once(3)),
  });
  return [
    { name: `${prefix}-all`, usesContainer: true, actions: all },
    ...Array.from({ length: isLong ? 5 : 1 }, (_, at) => some(at)),
  ];
}

async function startStack(
  host: LabHost,
  network: string,
  clients: Client[],
  suggestions: api.PolicySuggestion[],
): Promise<void> {
  const labelsOf = (name: string): string[] =>
    suggestions
      .filter((each) => each.name === name)
      .flatMap(({ ingress, egress }) => [
        `weir.ingress=${ingress.join() || 'none'}`,
        `weir.egress=${egress.join() || 'none'}`,
      ])
      // as a user may write it
      .map((label) => label.replace(SITE, 'Bücher.example'));
  const dns = await start(host, `${network}-dns`, {
    network,
    labels: labelsOf(`${network}-dns`),
    command: ['sleep', '600'],
  });
  const { Pid } = (await host.inspect(`${network}-dns`)).State;
  await once(host.machine.background(['nsenter', '-t', String(Pid), '--net', ...DNS_SERVER]).stdout!, 'data');
  const flags = ['-p', '8088:80', '--network-alias', 'server'];
  await start(host, `${network}-server`, { network, labels: labelsOf(`${network}-server`), flags });
  for (const { name, usesContainer } of clients)
    await start(host, name, {
      network,
      labels: labelsOf(name),
      flags: usesContainer ? ['--dns', dns] : [],
      command: ['sleep', '600'],
    });
}

for (const seed of isLong ? [SEED, SEED + 1, SEED + 2] : [SEED])
  test(`what has worked by DNS names still works under a suggestion (${seed - SEED + 1})`, async (host) => {
    const network = `names${seed - SEED}`;
    const clients = randomClients(new Random(seed), network);
    await host.docker('network', 'create', ...DRIVERS, network);
    await startStack(host, network, clients, []);
    for (const { name, actions } of clients)
      for (const action of actions) await eventually(() => host.runIn(name, ...action));
    const suggestions = await eventually(async () => {
      const found = await callApi<api.PolicySuggestion[]>(host, `/v1/policy/suggestions?network=${network}`);
      assert.match(JSON.stringify(found.find(({ name }) => name === `${network}-dns`)?.ingress), /-all:53/);
      return found;
    });
    host.endHelpers();
    await remove(host);
    await startStack(host, network, clients, suggestions);
    for (const { name, actions } of clients) {
      for (const action of actions)
        await eventually(() => host.runIn(name, ...action)).catch((error: Error) =>
          assert.fail(
            `${error.message}\n${JSON.stringify(suggestions.map(({ rule: _rule, ...rest }) => rest))}`,
          ),
        );
    }
    assert.ok(await isNameRefused(host, `${network}-all`, 'other.example'));
    host.endHelpers();
    await remove(host);
  });
