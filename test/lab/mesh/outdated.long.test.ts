/** Denied traffic stays denied between clusters: without a cluster in the rule, with outdated records, and with equal indexes. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setPolicy } from '../api.ts';
import { reaches, remove, start } from '../containers.ts';
import { eventually, MESH_KEYS } from '../lab-test.ts';
import { MeshLab } from '../mesh-lab.ts';
import { until } from '../run.ts';

const lab = await MeshLab.start([{ name: 'eu' }, { name: 'us' }, { name: 'asia' }]);
const [eu, us, asia] = [lab.site('eu').host, lab.site('us').host, lab.site('asia').host];
const network = 'shop';

before(async () => {
  await lab.init();
  await lab.connect('eu', 'us');
  await lab.connect('eu', 'asia');
  await lab.createNetwork(network);
});
after(() => lab[Symbol.asyncDispose]());

test('a deny rule on a label matches the containers of another cluster in both directions', async () => {
  const low = [{ matchLabels: { trust: 'low' } }];
  await setPolicy(eu, [
    {
      endpointSelector: { matchLabels: { app: 'db' } },
      ingressDeny: [{ fromEndpoints: low }],
      egressDeny: [{ toEndpoints: low }],
      enableDefaultDeny: { ingress: false, egress: false },
    },
  ]);
  const db = await start(eu, 'db', { network, labels: ['app=db'] });
  const denied = await start(us, 'low', { network, labels: ['trust=low'] });
  const allowed = await start(us, 'high', { network, labels: ['trust=high'] });
  await until('high reaches db', () => reaches(us, 'high', db));
  assert.deepEqual(
    [await reaches(us, 'low', db), await reaches(eu, 'db', denied), await reaches(eu, 'db', allowed)],
    [false, false, true],
  );
  const trace = await eu.attemptWeir(
    'policy',
    'trace',
    '--src',
    'low@us',
    '--dst',
    'db',
    '--dport',
    '80/tcp',
  );
  assert.match(trace.stdout, /Final verdict: DENIED/);
});

test('an outdated record lets no packet reach a container that was recreated with denied labels', async () => {
  const address = await start(us, 'moved', { network, labels: ['trust=high'] });
  const received = async (): Promise<string> => {
    const snmp = await us.docker('exec', 'moved', 'cat', '/proc/net/snmp');
    return /^Ip: \d+ \d+ (\d+)/m.exec(snmp)![1]!;
  };
  await until('db reaches moved', () => reaches(eu, 'db', address));
  assert.notEqual(await received(), '0');
  await lab.site('us').cut({ port: 2483 });
  await remove(us, 'moved');
  assert.equal(await start(us, 'moved', { network, labels: ['trust=low'] }), address);
  assert.equal(await reaches(eu, 'db', address), false);
  await eu.attemptDocker('exec', 'db', 'timeout', '1', 'nslookup', 'name', address);
  assert.equal(await received(), '0');
  assert.match(await us.weir('observe', '--to-container', 'moved'), /db@eu.*identity/i);
  await lab.site('us').restore();
  await lab.untilState('eu', 'us', 'connected');
});

test('two clusters with the same index get different ones, and a rule for one does not allow the other', async () => {
  const only = await start(eu, 'only', { network, labels: ['weir.ingress=weir:cluster=us:80'] });
  await start(asia, 'high', { network, labels: ['trust=high'] });
  await until('us reaches it', () => reaches(us, 'high', only));
  const url = lab.site('eu').cluster.flags.at(-1)!;
  const call = async (path: string, fields: Record<string, string>): Promise<string> => {
    const body = Object.entries(fields).map(([name, text]) => [name, btoa(text)]);
    return eu.run([
      'curl',
      '-sf',
      '--noproxy',
      '*',
      `${url}/v3/kv/${path}`,
      '-d',
      JSON.stringify(Object.fromEntries(body)),
    ]);
  };
  const keyOf = (name: string): string => `/weir/default/${MESH_KEYS.peers}${name}`;
  const peerOf = async (name: string): Promise<{ index: number }> => {
    const { kvs } = JSON.parse(await call('range', { key: keyOf(name) })) as { kvs: [{ value: string }] };
    return JSON.parse(atob(kvs[0].value)) as { index: number };
  };
  const { index } = await peerOf('us');
  await call('put', { key: keyOf('asia'), value: JSON.stringify({ ...(await peerOf('asia')), index }) });
  await eventually(async () => assert.notEqual((await peerOf('us')).index, index));
  for (const name of ['us', 'asia']) await lab.untilState('eu', name, 'connected');
  await until('us reaches it again', () => reaches(us, 'high', only));
  assert.equal(await reaches(asia, 'high', only), false);
});
