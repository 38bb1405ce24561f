/** Tests examples/requests, and the events and suggestions for its requests. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { identified } from './api.ts';
import { DRIVER } from './driver.ts';
import { CHECKOUT, type LabHost, WEIR } from './host.ts';
import { importKafkaImage, MOCK_BROKER } from './kafka-mock.ts';
import { lab } from './lab-test.ts';
import { type Result, until } from './run.ts';

const EXAMPLE = join(CHECKOUT, 'examples/requests');
const DENIED = 'Access denied';
const WEB = { command: 'httpd -f -p 80 -h /usr/share/nginx/html' };
/** Compose would take each $ for a variable. */
const BROKER = MOCK_BROKER.split('$').join('$$');

let events = '';

/** There is no registry: busybox stands in for nginx, and librdkafka's mock cluster for Kafka. */
async function startExample(host: LabHost): Promise<void> {
  const [file, servers] = ['compose.yaml', 'servers.json'].map((name) => join(host.machine.folder, name)) as [
    string,
    string,
  ];
  await Promise.all([importKafkaImage(host, 'tools'), host.agent()]);
  const text = readFileSync(join(EXAMPLE, 'compose.yaml'), 'utf8');
  writeFileSync(
    file,
    text.replaceAll(/image: .*/g, 'image: tools').replaceAll('driver: weir', `driver: ${DRIVER}`),
  );
  writeFileSync(
    servers,
    JSON.stringify({ services: { site: WEB, api: WEB, kafka: { command: ['sh', '-c', BROKER] } } }),
  );
  await host.weir('policy', 'import', join(EXAMPLE, 'policy.yaml'));
  await host.compose('--project-directory', EXAMPLE, '-p', 'requests', '-f', file, '-f', servers, 'up', '-d');
  await identified(host);
  const monitor = host.machine.background([WEIR, 'monitor', '--type', 'l7']);
  monitor.stdout?.on('data', (chunk: Buffer) => (events += chunk.toString()));
  await until('the monitor is connected', async () =>
    /1 subscriber/.test((await host.attemptWeir('status')).stdout),
  );
}

const example = lab({ name: 'requests-example' }, startExample);

function shell(host: LabHost, service: string, command: string): Promise<Result> {
  return host.attemptDocker('exec', `requests_${service}_1`, 'sh', '-c', command);
}

async function curl(host: LabHost, options: string): Promise<string> {
  return (await shell(host, 'client', `curl -sm 20 ${options}`)).stdout.trim();
}

async function shown(line: RegExp): Promise<void> {
  await until(`the monitor shows ${line.source}`, async () => line.test(events));
}

example.test(
  'only GET below /public/ passes, and the monitor shows each request with its rule',
  async (host) => {
    await until(
      'the site answers',
      async () => (await curl(host, 'site/public/hello.txt')) === 'hello, world',
    );
    assert.equal(await curl(host, 'site/private.txt'), DENIED);
    assert.equal(await curl(host, '-d x site/public/hello.txt'), DENIED);
    await shown(
      /^-> .*client_1->requests_site_1.* GET http:..site.public.hello.txt => 200 in .*weir.ingress=client:80 GET/m,
    );
    await shown(/^xx .*action deny.* GET http:..site.private.txt => 403/m);
  },
);

example.test('the API needs a token that is a number', async (host) => {
  assert.equal(await curl(host, '-H "X-Token: 42" "api/private.txt?key=secret"'), 'for staff only');
  assert.equal(await curl(host, '-H "X-Token: abc" "api/private.txt?key=secret"'), DENIED);
  await shown(/http:..api.private.txt.* => 200.*requests-token/);
  await shown(/http:..api.private.txt.* => 403/);
  assert.doesNotMatch(events, /secret/);
});

example.test('service1 produces to topic1, and service2 only consumes it', async (host) => {
  const produce = 'echo hello | kcat -b kafka -P -t topic1';
  await until('Kafka takes a message', async () => (await shell(host, 'service1', produce)).code === 0);
  assert.equal((await shell(host, 'service2', 'kcat -b kafka -C -t topic1 -e')).stdout.trim(), 'hello');
  assert.match((await shell(host, 'service2', produce)).stderr, /Topic authorization failed/);
  await shown(/^xx Request kafka .*service2_1->.* produce v\d+ topic topic1 .*error 29/m);
});

example.test('suggested rules allow the allowed and audited requests, and deny others', async (host) => {
  const audit = (mode: string): Promise<string> =>
    host.weir('endpoint', 'config', 'requests_api_1', `PolicyAuditMode=${mode}`);
  await audit('enable');
  assert.equal(await curl(host, 'api/public/hello.txt'), 'hello, world');
  await shown(/action audit.* GET http:..api.public.hello.txt => 200/);
  await audit('disable');
  const suggestions = await host.weirJson<api.PolicySuggestion[]>('policy', 'suggest');
  assert.deepEqual(Object.fromEntries(suggestions.map(({ name, ingress }) => [name, ingress])), {
    api: [String.raw`client:80 GET /private\.txt(\?.*)?`, String.raw`client:80 GET /public/hello\.txt`],
    site: [String.raw`client:80 GET /public/hello\.txt`],
    kafka: ['service1:9092 produce topic1', 'service2:9092 consume topic1'],
    ...{ client: [], service1: [], service2: [] },
  });
  const file = join(host.machine.folder, 'suggested.json');
  writeFileSync(file, await host.weir('policy', 'suggest', '--policy'));
  await host.weir('policy', 'delete', '--all');
  await host.weir('policy', 'import', file);
  assert.equal(await curl(host, 'api/private.txt?key=other'), 'for staff only');
  // the client's own rules deny it, so advice follows
  assert.equal((await curl(host, 'api/public/other.txt')).split('\r\n')[0], DENIED);
});
