/**
 * Applies random policies to six dual-stack containers. For every pair, port and protocol, real connections, `policy
 * trace` and a simple model must have the same result.
 */
import assert from 'node:assert/strict';
import { describe, type TestContext } from 'node:test';
import type { api } from '../../base/core/index.ts';
import { sized } from '../../base/core/long.test-support.ts';
import { SEED } from '../../base/core/seed.test-support.ts';
import { callApi, setPolicy } from './api.ts';
import { type Attachment, ATTACHMENTS } from './attachments.ts';
import { importLabImage, reachable, startDual } from './containers.ts';
import type { Dual } from './containers.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { expected, randomRules, seeded } from './policy-model.ts';
import type { Labels, Service } from './policy-model.ts';

const ROUNDS = sized(2, 2, 100);
const SERVICES: Service[] = [80, 81].flatMap((port) => [
  { port, protocol: 'TCP' },
  { port, protocol: 'UDP' },
]);
const WORLD = { tier: ['web', 'api', 'db'], env: ['prod', 'dev'] };
const LABELS: Labels[] = [
  { tier: 'web', env: 'prod' },
  { tier: 'api', env: 'prod' },
  { tier: 'db', env: 'prod' },
  { tier: 'web', env: 'dev' },
  { tier: 'db' },
  {},
];

const HTTP = 'httpd -p 81 -h /www; httpd -p 80 -h /www';
const SERVE = ['sh', '-c', `echo here >/www/index.html; ${HTTP}; exec probe echo 80 81`];

const addresses: Dual[] = [];

async function prepare(host: LabHost, attachment: Attachment): Promise<void> {
  await importLabImage(host);
  await host.agent();
  await attachment.createNetwork(host, 'grid', true);
  for (const [index, labels] of LABELS.entries()) {
    const flags = Object.entries(labels).map(([key, value]) => `${key}=${value}`);
    addresses[index] = await startDual(host, `box${index}`, {
      network: 'grid',
      labels: flags,
      command: SERVE,
    });
  }
  await attachment.ready(host);
}

interface Pair extends Service {
  from: number;
  to: number;
}

const PAIRS: Pair[] = LABELS.flatMap((_, from) =>
  LABELS.flatMap((__, to) => (from === to ? [] : SERVICES.map((service) => ({ from, to, ...service })))),
);
const nameOf = ({ from, to, port, protocol }: Pair): string => `box${from} -> box${to}:${port}/${protocol}`;
const FAMILIES = ['ipv4', 'ipv6'] as const;
type Family = (typeof FAMILIES)[number];

/** Returns the pairs that can connect with addresses of this family: TCP with curl, UDP with the probe. */
async function answered(host: LabHost, from: number, family: Family): Promise<Pair[]> {
  const pairs = PAIRS.filter((pair) => pair.from === from);
  const addressOf = ({ to }: Pair): string => addresses[to]![family];
  const urlOf = (pair: Pair): string =>
    `http://${family === 'ipv6' ? `[${addressOf(pair)}]` : addressOf(pair)}:${pair.port}`;
  const [tcp, udp] = ['TCP', 'UDP'].map((protocol) => pairs.filter((pair) => pair.protocol === protocol));
  const targets = udp!.flatMap((pair) => [addressOf(pair), String(pair.port)]);
  const [reached, said] = await Promise.all([
    reachable(host, `box${from}`, tcp!.map(urlOf)),
    host.docker('exec', `box${from}`, 'probe', 'reach', ...targets),
  ]);
  const lines = new Set(said.split('\n'));
  return [
    // curl omits the default port in the URL that it prints.
    ...tcp!.filter((pair) => reached.has(urlOf(pair)) || reached.has(urlOf(pair).replace(/:80$/, ''))),
    ...udp!.filter((pair) => lines.has(`${addressOf(pair)} ${pair.port}`)),
  ];
}

async function connections(host: LabHost, family: Family): Promise<string[]> {
  const perSource = await Promise.all(LABELS.map((_, from) => answered(host, from, family)));
  return perSource.flat().map(nameOf).toSorted();
}

async function traces(host: LabHost): Promise<Set<string>> {
  const allowed = new Set<string>();
  for (const pair of PAIRS) {
    const party = (index: number): object => ({ endpoint: `container-name:box${index}` });
    const dports = [{ port: pair.port, protocol: pair.protocol }];
    const trace = await callApi<api.TraceResult>(host, '/v1/policy/trace', {
      source: party(pair.from),
      destination: party(pair.to),
      dports,
    });
    if (trace.verdict === 'allowed') allowed.add(nameOf(pair));
  }
  return allowed;
}

async function compare(host: LabHost, context: TestContext): Promise<void> {
  context.diagnostic(`seed ${SEED}`);
  const random = seeded(SEED);
  for (let round = 0; round < ROUNDS; round++) {
    const rules = round === 0 ? [] : randomRules(random, WORLD);
    await setPolicy(host, rules);
    const model = PAIRS.filter((pair) =>
      expected(rules, LABELS[pair.from] ?? {}, LABELS[pair.to] ?? {}, pair),
    ).map(nameOf);
    const about = `seed ${SEED}, round ${round}: ${JSON.stringify(rules)}`;
    assert.deepEqual(
      [...(await traces(host))].toSorted(),
      model.toSorted(),
      `difference between trace and model, ${about}`,
    );
    const found = await Promise.all(FAMILIES.map((family) => connections(host, family)));
    for (const [at, family] of FAMILIES.entries())
      assert.deepEqual(found[at], model.toSorted(), `difference between ${family} and model, ${about}`);
  }
}

for (const attachment of ATTACHMENTS)
  describe(attachment.title, () => {
    const { test } = lab({ name: 'matrix' }, (host) => prepare(host, attachment));
    test(
      `real connections, traces and a model agree for ${ROUNDS} random policies and ${PAIRS.length} connections per address family`,
      compare,
    );
  });
