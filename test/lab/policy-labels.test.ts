/** Tests rules in the labels of containers and in the options of networks. */
import assert from 'node:assert/strict';
import type { api } from '../../base/core/index.ts';
import { setPolicy } from './api.ts';
import { reaches, remove, start } from './containers.ts';
import { isDenied } from './denials.ts';
import { DRIVERS } from './driver.ts';
import type { LabHost } from './host.ts';
import { until } from './run.ts';
import { scene } from './scene.ts';

const NETWORK = 'shop';

const labels = scene('one host', async (host) => {
  await host.docker('network', 'create', ...DRIVERS, NETWORK);
});

function run(host: LabHost, name: string, ...own: string[]): Promise<string> {
  return start(host, name, { network: NETWORK, labels: own });
}

labels.test.long('only the named containers reach a container with weir.ingress', async (host) => {
  const api = await run(host, 'api');
  await run(host, 'other');
  const db = await run(host, 'db', 'weir.ingress=api:80, backup');
  await run(host, 'backup');
  const allowed = {
    'api 80': true,
    'api 81': false,
    'other 80': false,
    'backup 80': true,
    'backup 81': true,
  };
  for (const [from, expected] of Object.entries(allowed)) {
    const [name = '', port] = from.split(' ');
    assert.ok(await (expected ? reaches : isDenied)(host, name, db, Number(port)), from);
  }
  assert.equal(await reaches(host, 'db', api), true, 'weir.ingress does not restrict egress');
  const { rules } = await host.weirJson<api.Policy>('policy', 'get');
  assert.deepEqual(
    rules.map((rule) => rule['labels']),
    [['weir:from=weir.ingress=api:80, backup']],
  );
  const trace = await host.weirJson<api.TraceResult>(
    'policy',
    'trace',
    '--src-endpoint',
    'other',
    '--dst-endpoint',
    'db',
  );
  assert.equal(trace.verdict, 'denied');
  await remove(host, 'db');
  assert.deepEqual((await host.weirJson<api.Policy>('policy', 'get')).rules, []);
});

labels.test.long(
  'weir.egress applies to the first packet, and deny rules of the policy take precedence',
  async (host) => {
    const api = await run(host, 'target');
    const command = ['curl', '-s', '-m', '2', `http://${api}`];
    const first = async (label: string): Promise<string> =>
      (
        await host.attemptDocker('run', '--rm', '--network', NETWORK, '-l', label, 'lab', ...command)
      ).stdout.trim();
    assert.equal(await first('weir.egress=target:80'), 'target');
    assert.equal(await first('weir.egress=target:81'), '');
    assert.equal(await first('weir.egress=none'), '');
    await setPolicy(host, [
      { endpointSelector: {}, egressDeny: [{ toPorts: [{ ports: [{ port: '80' }] }] }] },
    ]);
    assert.equal(await first('weir.egress=target:80'), '');
    await setPolicy(host, []);
  },
);

labels.test.long(
  'both the rules of the network and those of the container must allow a connection',
  async (host) => {
    await host.docker('network', 'create', ...DRIVERS, '-o', 'weir.egress=role=tool:80', 'sandbox');
    const on = { network: 'sandbox' };
    const tool = await start(host, 'tool', { ...on, labels: ['role=tool'] });
    const secret = await start(host, 'secret', on);
    await start(host, 'guest', { ...on, labels: ['weir.egress=all'] });
    await start(host, 'shy', { ...on, labels: ['weir.egress=secret'] });
    assert.equal(await reaches(host, 'guest', tool), true);
    assert.ok(await isDenied(host, 'guest', tool, 81));
    assert.ok(await isDenied(host, 'guest', secret));
    assert.ok(await isDenied(host, 'shy', tool));
  },
);

labels.test('a mistake in a label or an option fails with one line', async (host) => {
  const wrong = await host.attemptDocker(
    'run',
    '--network',
    NETWORK,
    '-l',
    'weir.egress=db:x',
    'lab',
    'true',
  );
  assert.match(
    wrong.stderr,
    /label weir\.egress, entry 1 "db:x": "x" is not a port \(write a number from 1 to 65535/,
  );
  const create = await host.attemptDocker('network', 'create', ...DRIVERS, '-o', 'weir.ingress=a b', 'bad');
  assert.match(create.stderr, /option weir\.ingress, entry 1 "a b": "a b" is not a peer/);
});

labels.test('suggested rules allow the observed connections, and no others', async (host) => {
  const server = await run(host, 'seen-server');
  await run(host, 'seen-client');
  assert.equal(await reaches(host, 'seen-client', server, 80), true);
  const find = async (name: string): Promise<api.PolicySuggestion | undefined> =>
    (await host.weirJson<api.PolicySuggestion[]>('policy', 'suggest', '--since', '1m')).find(
      (each) => each.name === name,
    );
  await until('the connection was seen', async () => (await find('seen-client')) !== undefined);
  const [client, other] = [await find('seen-client'), await find('seen-server')];
  assert.deepEqual([client?.ingress, client?.egress], [[], ['seen-server:80']]);
  assert.deepEqual([other?.ingress, other?.egress], [['seen-client:80'], []]);
  await setPolicy(host, [client!.rule, other!.rule]);
  assert.equal(await reaches(host, 'seen-client', server, 80), true);
  assert.ok(await isDenied(host, 'seen-client', server, 81));
  await setPolicy(host, []);
});

labels.test(
  'a trace between Compose services has the verdict of their containers, and its advice connects two networks',
  async (host) => {
    await host.docker('network', 'create', ...DRIVERS, 'stats');
    const service = (project: string, name: string, ...more: string[]): Promise<string> =>
      start(host, `${project}-${name}-1`, {
        network: project,
        labels: [`com.docker.compose.project=${project}`, `com.docker.compose.service=${name}`, ...more],
      });
    const command = (source: string, destination: string): string[] => [
      'policy',
      'trace',
      '-s',
      source,
      '-d',
      destination,
      '--dport',
      '80/tcp',
    ];
    const trace = (source: string, destination: string) =>
      host.weirJson<api.TraceResult>(...command(source, destination));
    const [cache] = await Promise.all([
      service('shop', 'cache'),
      service('shop', 'front'),
      service('stats', 'report'),
    ]);
    assert.ok(await isDenied(host, 'stats-report-1', cache, 80));
    for (const [source, destination, verdict] of [
      ['report', 'cache', 'denied'],
      ['report@stats', 'cache@shop', 'denied'],
      ['stats/report', 'shop/cache', 'denied'],
      ['front@shop', 'shop/cache', 'allowed'],
    ] as const)
      assert.equal((await trace(source, destination)).verdict, verdict, `${source} to ${destination}`);
    assert.match(
      (await host.attemptWeir(...command('front@nope', 'cache'))).stderr,
      /service front in the project nope/,
    );
    assert.match(
      (await trace('nope/front', 'cache')).reason,
      /no container has the name or label nope\/front/,
    );

    const { advice = [] } = await trace('report', 'cache');
    const [egress, ingress] = advice.map((line) => line.split(': ').at(-1));
    await remove(host, 'stats-report-1', 'shop-cache-1');
    const [opened] = await Promise.all([
      service('shop', 'cache', `weir.ingress=${ingress}`),
      service('stats', 'report', `weir.egress=${egress}`),
    ]);
    const { stderr } = await host.attemptWeir('allow', 'stats-report-1', egress!.replace(':80', ':81'));
    assert.match(stderr, /still cannot reach shop-cache-1 on 81\/TCP: .*add to the label weir\.ingress/);
    assert.ok(await reaches(host, 'stats-report-1', opened, 80), advice.join('\n'));
  },
);
