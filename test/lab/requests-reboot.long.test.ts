/** Tests examples/requests/all-rules.yaml with Apache Kafka, before and after a reboot. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { peer } from '../support/peers.ts';
import { identified } from './api.ts';
import { DRIVER } from './driver.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { lab } from './lab-test.ts';
import { type Result, run, until } from './run.ts';

const EXAMPLE = join(CHECKOUT, 'examples/requests');
const DENIED = 'Access denied';
const jars = peer('kafka');
const java = realpathSync(await run(['which', 'java']));
const JAVA = `${java} -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '/jars/*'`;
/** There is no registry, so containers get this machine's Java. */
const VOLUMES = [
  ...[dirname(dirname(java)), `/usr/lib/${await run(['gcc', '-print-multiarch'])}`].map(
    (path) => `${path}:${path}:ro`,
  ),
  ...readdirSync('/etc').flatMap((name) => (name.startsWith('java') ? `/etc/${name}:/etc/${name}:ro` : [])),
  `${jars}:/jars:ro`,
  `${join(CHECKOUT, 'test/api/KafkaClient.java')}:/KafkaClient.java:ro`,
];
/** As Kafka's image does, it turns the variables KAFKA_* into settings. */
const BROKER = `env | sed -n 's/^KAFKA_//p' | awk -F= '{ key = tolower($$1); gsub("_", ".", key); print key "=" $$2 }' >/settings
  printf '%s\\n' offsets.topic.num.partitions=1 transaction.state.log.num.partitions=1 log.flush.interval.messages=1 >>/settings
  ${JAVA} kafka.tools.StorageTool format --ignore-formatted -t d2Vpci10ZXN0LWthZmthMQ -c /settings
  exec ${JAVA} kafka.Kafka /settings`;
const WEB = { command: 'httpd -f -p 80 -h /usr/share/nginx/html' };
const SERVICES = {
  ...{ site: WEB, api: WEB, service1: { volumes: VOLUMES }, service2: { volumes: VOLUMES } },
  kafka: { command: ['sh', '-ec', BROKER], volumes: VOLUMES },
};

/** Starts the stack without its labels, and then imports the file. */
async function startExample(host: LabHost): Promise<void> {
  const [file, servers] = [
    join(host.machine.folder, 'compose.yaml'),
    join(host.machine.folder, 'servers.json'),
  ];
  await Promise.all([host.image('tools', ['kcat']), host.agent()]);
  const text = readFileSync(join(EXAMPLE, 'compose.yaml'), 'utf8')
    .replaceAll(/image: .*/g, 'image: tools')
    .replaceAll('driver: weir', `driver: ${DRIVER}`)
    .replaceAll(/ +labels:\n +weir.ingress: .*\n/g, '');
  assert.doesNotMatch(text, /weir\.ingress/);
  writeFileSync(file, text);
  writeFileSync(servers, JSON.stringify({ services: SERVICES }));
  await host.compose('--project-directory', EXAMPLE, '-p', 'requests', '-f', file, '-f', servers, 'up', '-d');
  await identified(host);
  await host.weir('policy', 'import', join(EXAMPLE, 'all-rules.yaml'));
}

const example = lab({ name: 'requests-reboot' }, startExample);

function shell(host: LabHost, service: string, command: string): Promise<Result> {
  return host.attemptDocker('exec', `requests_${service}_1`, 'sh', '-c', command);
}

/** Waits for the applications in their own containers, where no rule applies, and then for the status. */
async function untilReady(host: LabHost): Promise<void> {
  const checks = {
    ...{ site: 'curl -s localhost', api: 'curl -s localhost', kafka: 'kcat -b localhost -L' },
    ...{ client: 'true', service1: 'true', service2: 'true' },
  };
  for (const [service, command] of Object.entries(checks))
    await until(`${service} is ready`, async () => (await shell(host, service, command)).code === 0, 300_000);
  await until('the status has no failure', async () => (await host.attemptWeir('status')).code === 0);
}

/** Runs the commands of the example's README. `messages` are all that topic1 has afterwards. */
async function expectThreeRules(host: LabHost, messages: string[]): Promise<void> {
  await untilReady(host);
  const curl = async (options: string): Promise<string> =>
    (await shell(host, 'client', `curl -sm 60 ${options}`)).stdout.trim();
  assert.equal(await curl('site/public/hello.txt'), 'hello, world');
  assert.equal(await curl('site/private.txt'), DENIED);
  assert.equal(await curl('-d x site/public/hello.txt'), DENIED);
  assert.equal(await curl('-H "X-Token: 42" api/private.txt'), 'for staff only');
  assert.equal(await curl('-H "X-Token: abc" api/private.txt'), DENIED);

  const kcat = 'kcat -b kafka -m 60 -t topic1';
  const produced = await shell(host, 'service1', `echo ${messages.at(-1)} | ${kcat} -P`);
  assert.equal(produced.code, 0, produced.stderr);
  assert.match(
    (await shell(host, 'service2', `echo denied | ${kcat} -P`)).stderr,
    /Topic authorization failed/,
  );
  assert.deepEqual((await shell(host, 'service2', `${kcat} -C -e`)).stdout.trim().split('\n'), messages);
}

async function javaClient(host: LabHost, service: string, step: string): Promise<string> {
  const { stdout, stderr } = await shell(
    host,
    service,
    `${JAVA} -Dprotocol=PLAINTEXT /KafkaClient.java kafka:9092 ${step}`,
  );
  return stdout.trim() || stderr;
}

example.test('the three rules of one file work after their import', (host) =>
  expectThreeRules(host, ['before']),
);

example.test('the three rules of one file work after a reboot', async (host) => {
  await host.reboot();
  await host.agent();
  await host.startDockerd();
  await expectThreeRules(host, ['before', 'after']);
});

example.test(
  'a transaction commits the offsets of a topic that its client consumes, and no others',
  async (host) => {
    const selector = (name: string): object => ({ matchLabels: { 'com.docker.compose.service': name } });
    const toPorts = [
      {
        ports: [{ port: '9092', protocol: 'TCP' }],
        rules: { kafka: [{ role: 'produce', topic: 'topic2' }] },
      },
    ];
    const file = join(host.machine.folder, 'topic2.json');
    const ingress = [{ fromEndpoints: [selector('service2')], toPorts }];
    writeFileSync(file, JSON.stringify([{ endpointSelector: selector('kafka'), ingress }]));
    await host.weir('policy', 'import', file);
    await untilReady(host);

    assert.equal(await javaClient(host, 'service2', 'copy:topic1:topic2'), 'copy:topic1:topic2 1');
    const copied = await shell(host, 'kafka', 'kcat -b localhost -C -t topic2 -e');
    assert.equal(copied.stdout.trim(), 'before');
    assert.equal(await javaClient(host, 'service1', 'skip:topic1'), 'skip:topic1 denied');
  },
);
