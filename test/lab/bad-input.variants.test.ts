/**
 * Sends 4,000 malformed requests to the sockets of a running agent. Each one must get a one-line error and change
 * nothing.
 */
import assert from 'node:assert/strict';
import { symlinkSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { Random } from '../support/random.ts';
import { IMAGE, importLabImage } from './containers.ts';
import { callApi } from './api.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { lab } from './lab-test.ts';

const ROUNDS = 2_000;
const PARALLEL = 16;

interface Answer {
  status: number;
  text: string;
}

/** Returns an invalid body: malformed JSON, not an object, or an object whose values have wrong types. */
function malformed(random: Random, keys: string[]): string {
  const wrong = ['null', '17', '[17]', 'true', '{"a":{}}', '"\\u0000"', '-1e309', '""'];
  const value = (): string => wrong[random.below(wrong.length)] ?? '';
  const whole = `{${keys.map((key) => `"${key}":${value()}`).join(',')}}`;
  switch (random.below(4)) {
    case 0:
      return whole.slice(0, random.below(whole.length));
    case 1:
      return value();
    case 2:
      return `${whole}${'}'.repeat(1 + random.below(3))}`;
    default:
      return Buffer.from(Array.from({ length: random.below(64) }, () => 128 + random.below(128))).toString(
        'latin1',
      );
  }
}

const PLUGIN_CALLS: Record<string, string[]> = {
  'NetworkDriver.CreateNetwork': ['NetworkID', 'Options', 'IPv4Data', 'IPv6Data'],
  'NetworkDriver.DeleteNetwork': ['NetworkID'],
  'NetworkDriver.CreateEndpoint': ['NetworkID', 'EndpointID', 'Interface', 'Options'],
  'NetworkDriver.Join': ['NetworkID', 'EndpointID', 'SandboxKey', 'Options'],
  'NetworkDriver.Leave': ['NetworkID', 'EndpointID'],
  'NetworkDriver.DeleteEndpoint': ['NetworkID', 'EndpointID'],
  'IpamDriver.RequestPool': ['AddressSpace', 'Pool', 'SubPool', 'Options', 'V6'],
  'IpamDriver.RequestAddress': ['PoolID', 'Address', 'Options'],
  'IpamDriver.ReleaseAddress': ['PoolID', 'Address'],
  'IpamDriver.ReleasePool': ['PoolID'],
};

const API_CALLS: [method: string, path: string][] = [
  ['PUT', '/v1/policy'],
  ['POST', '/v1/policy/validate'],
  ['POST', '/v1/policy/trace'],
  ['GET', '/v1/policy/wait?revision=%ff'],
  ['DELETE', '/v1/policy?labels='],
  ['GET', '/v1/endpoints/%00'],
  ['GET', '/v1/identities/minus-one'],
  ['PATCH', '/v1/nothing/../here'],
];

function send(
  socketPath: string,
  agent: Agent,
  call: { method: string; path: string; body: string },
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const sent = request(
      {
        socketPath,
        agent,
        method: call.method,
        path: call.path,
        headers: { 'content-type': 'application/json' },
      },
      (answer) => {
        let text = '';
        answer.on('data', (chunk: Buffer) => (text += chunk.toString()));
        answer.on('end', () => resolve({ status: answer.statusCode ?? 0, text }));
      },
    );
    sent.on('error', reject);
    sent.end(call.body);
  });
}

/** Sends `ROUNDS` requests, several at a time. Every response must be a one-line error. */
async function flood(
  socketPath: string,
  refusal: (answer: Answer) => string,
  call: () => Parameters<typeof send>[2],
): Promise<void> {
  const agent = new Agent({ keepAlive: true, maxSockets: PARALLEL });
  try {
    for (let sent = 0; sent < ROUNDS; sent += PARALLEL) {
      const calls = Array.from({ length: PARALLEL }, call);
      const answers = await Promise.all(calls.map((item) => send(socketPath, agent, item)));
      for (const [at, answer] of answers.entries()) {
        const line = refusal(answer);
        const call = JSON.stringify(calls[at]);
        assert.ok(
          line.length > 0 && !line.includes('\n'),
          `${call} got the response ${answer.status} ${answer.text}`,
        );
      }
    }
  } finally {
    agent.destroy();
  }
}

async function stateOf(host: LabHost): Promise<unknown> {
  const paths = [
    'endpoints',
    'networks',
    'ipam',
    'policy',
    'identities',
    'bpf/policy',
    'bpf/endpoint',
    'ips',
  ];
  return Promise.all(paths.map((path) => callApi(host, `/v1/${path}`)));
}

const badInput = lab({ name: 'badinput' }, async (host) => {
  await importLabImage(host);
  await host.agent();
  await host.docker('network', 'create', ...DRIVERS, 'net');
  await host.docker(
    'run',
    '-d',
    '--name',
    'web',
    '--network',
    'net',
    IMAGE,
    'httpd',
    '-f',
    '-p',
    '80',
    '-h',
    '/www',
  );
});

badInput.test(
  'rejects two thousand malformed plugin calls in one line without changing anything',
  async (host) => {
    const random = new Random(1);
    const names = Object.keys(PLUGIN_CALLS);
    const before = await stateOf(host);
    const refusal = ({ text }: Answer): string =>
      (JSON.parse(text) as { Err?: string; Error?: string }).Err ?? '';
    const socket = join(host.machine.folder, 'plugin.sock'); // the path inside a plugin is too long for a socket
    symlinkSync(`/proc/${host.machine.pid}/root${await host.pluginSocket()}`, socket);
    await flood(socket, refusal, () => {
      const name = names[random.below(names.length)] ?? '';
      return { method: 'POST', path: `/${name}`, body: malformed(random, PLUGIN_CALLS[name] ?? []) };
    });
    assert.deepEqual(await stateOf(host), before);
  },
);

badInput.test(
  'rejects two thousand malformed API requests in one line without changing anything',
  async (host) => {
    const random = new Random(2);
    const before = await stateOf(host);
    const refusal = ({ status, text }: Answer): string =>
      status >= 400 && status < 500 ? (JSON.parse(text) as { message: string }).message : '';
    await flood(`/proc/${host.machine.pid}/root/run/weir/weir.sock`, refusal, () => {
      const [method, path] = API_CALLS[random.below(API_CALLS.length)] ?? ['GET', '/'];
      return {
        method,
        path,
        body: malformed(random, ['files', 'replaceAll', 'source', 'destination', 'dports']),
      };
    });
    assert.deepEqual(await stateOf(host), before);
  },
);

badInput.test('containers start and are reachable after malformed requests', async (host) => {
  const answer = await host.attemptDocker(
    'run',
    '--rm',
    '--network',
    'net',
    IMAGE,
    'curl',
    '-sS',
    '-m',
    '3',
    '-o',
    '/dev/null',
    '-w',
    '%{http_code}',
    'http://web',
  );
  assert.equal(answer.stdout, '404');
});
