/** Tests flows with containers of other clusters, from the event to filters, history, metrics and Hubble's API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { api } from '../base/core/index.ts';
import { LAST_MESH_INDEX, meshIdentity } from '../base/identity/index.ts';
import { flowHint } from './occurrence.ts';
import { enrich, type FlowNames } from './flow.ts';
import { edgeKey, endIn, endText, parseEnd } from './history/edge-key.ts';
import { EdgeTable } from './history/edge-table.ts';
import { Host, MINUTE } from './history/history.test-support.ts';
import { fixedSource, serve } from './hubble.test-support.ts';
import { parseFlowsRequest } from './hubble/request.ts';
import { FlowMetrics } from './metrics/flow-metrics.ts';
import { listSamples } from './metrics/formats.ts';
import { MAX_SERIES } from './metrics/series.ts';
import { compileFlowFilters } from './query/filter.ts';
import { parseFilterFlags } from './query/flags.ts';
import { sampleEvent, sampleNames } from './sample.test-support.ts';

const HIGHEST = meshIdentity(LAST_MESH_INDEX, 0xff_ffff);
const COMPOSE = ['container:com.docker.compose.project=shop', 'container:com.docker.compose.service=api'];
const API = { name: 'api', composeProject: 'shop', composeService: 'api' };
const ENDS = {
  own: { source: '10.221.0.2', sourceEndpoint: 4, sourceIdentity: 261 },
  us: { source: '10.222.0.2', sourceEndpoint: 0, sourceIdentity: HIGHEST },
  ap: { source: '10.223.0.2', sourceEndpoint: 0, sourceIdentity: meshIdentity(1, 261) },
};

/** Each cluster has a container api of the service shop/api. */
const names: FlowNames = {
  ...sampleNames,
  container: (endpoint, address, identity) => {
    const [cluster] = Object.entries(ENDS).find(([, { source }]) => source === address) ?? [];
    if (cluster === undefined) return sampleNames.container(endpoint, address, identity);
    if (cluster === 'own') return { ...API, identity, labels: COMPOSE, node: 'one' };
    return { ...API, identity, labels: [...COMPOSE, `weir:cluster=${cluster}`], cluster };
  },
};

/** Returns a drop on the way to the container web of the cluster eu. */
function from(end: keyof typeof ENDS): api.Flow {
  return { ...enrich(sampleEvent(ENDS[end]), names), node: 'one', cluster: 'eu' };
}

function matching(filters: api.FlowQuery): string {
  const passes = compileFlowFilters(filters);
  return (['own', 'us', 'ap'] as const).filter((end) => passes(from(end))).join();
}

test('a flow has the cluster of a container that is no longer known, as long as its identity is', () => {
  const ended = { ...sampleNames, identityLabels: () => ['weir:cluster=us'] };
  assert.equal(enrich(sampleEvent(ENDS.us), ended).source.cluster, 'us');
  assert.equal(from('own').source.cluster, undefined);
});

test('a name in a filter matches only in this cluster, unless the filter has a cluster', () => {
  const expected = {
    '--container api': 'own',
    '--project shop': 'own',
    '--service api': 'own',
    '--workload api': 'own',
    '--container api@us': 'us',
    '--container api@eu': 'own',
    '--container api@*': 'us,ap',
    '--container api,api@ap': 'own,ap',
    '--service shop/api@us': 'us',
    '--project shop@ap': 'ap',
    '--project shop --service api@us': 'us',
    '--from-container api --from-cluster us': 'us',
    '--from-container api@* --from-cluster ap': 'ap',
    '--cluster us': 'us',
    '--from-cluster *': 'us,ap',
    '--from-cluster eu': 'own',
    '--to-cluster us': '',
    '--not --container api': 'us,ap',
    '--not --cluster *': 'own',
    [`--identity ${HIGHEST}`]: 'us',
  };
  for (const [flags, ends] of Object.entries(expected))
    assert.equal(matching(parseFilterFlags(flags)), ends, flags);
});

test('a filter with half a name in a cluster, or with two clusters for one end, is refused', () => {
  assert.throws(() => parseFilterFlags('--container api@'), /"api@" is not a name in a cluster/);
  assert.throws(() => parseFilterFlags('--cluster a/b'), /"a\/b" is not the name of a cluster/);
  assert.throws(() => parseFilterFlags('--from-container api@us --from-cluster ap'), /no flow can match/);
});

test("Hubble's API has the clusters of both ends and the highest identity, and filters by cluster", async (t) => {
  const { flows } = await serve(t, fixedSource([from('us')]));
  const [{ flow }] = await flows({}).toArray();
  const { source, destination } = flow;
  assert.deepEqual([source.cluster_name, source.identity, destination.cluster_name], ['us', HIGHEST, 'eu']);
  assert.equal(
    matching(parseFlowsRequest({ whitelist: [{ source_cluster_name: ['ap'], source_pod: ['shop/api'] }] })),
    'ap',
  );
});

test('the history keeps equal names of three clusters apart, also after a restart', async () => {
  const host = await new Host().start({ names });
  for (const end of Object.values(ENDS)) host.count({ ...end, opened: 1, accepted: 1 });
  await host.pass(MINUTE);
  await host.start({ names });
  const clients = (await host.edges(10 * MINUTE)).map(({ client }) => client);
  const own = { kind: 'service', name: 'api', project: 'shop' };
  assert.deepEqual(clients, [own, { ...own, cluster: 'ap' }, { ...own, cluster: 'us' }]);
});

test("the history counts another cluster's refusal of a request, because no other host reports it", async () => {
  const host = await new Host().start({ names });
  const event = { destination: ENDS.us.source, destinationEndpoint: 0, destinationIdentity: HIGHEST };
  const request = { kind: 'http', method: 'GET', path: '/', host: 'api', status: 403 } as const;
  const flow: api.Flow = { ...enrich(sampleEvent(event), names), type: 'l7', verdict: 'allowed', request };
  host.history.counter.addFlow(flow, {
    time: BigInt(host.now) * 1_000_000n,
    sourcePort: 1,
    path: '/',
    latencyMs: 1,
  });
  const [edge] = await host.edges(MINUTE);
  assert.deepEqual([edge?.server.cluster, edge?.requests], ['us', 1]);
});

test('the clients of another cluster cannot fill the history', () => {
  const table = new EdgeTable(100);
  const server = endText({ kind: 'container', name: 'web' });
  const keyOf = (name: string, cluster?: string): string => {
    const client = endIn(endText({ kind: 'container', name }), cluster);
    return edgeKey({ client, server, verdict: 'allowed', side: '', protocol: 'TCP', port: '80', cause: '' });
  };
  for (let number = 0; number < 500; number++) table.rowOf(keyOf(`c${number}`, 'us'));
  assert.equal(table.size, 26);
  const [last = ''] = table.rows().at(-1)![0].split('\t');
  assert.deepEqual(parseEnd(last), { kind: 'container', name: 'other', cluster: 'us' });
  assert.equal(table.rowOf(keyOf('own'))[0], keyOf('own'));
});

function valuesOf(metrics: FlowMetrics, name: string): Record<string, number> {
  const samples = listSamples(metrics.read()).filter((sample) => sample.name === name);
  return Object.fromEntries(samples.map(({ labels, value }) => [labels['source']!, value]));
}

test("metrics have a series for each cluster's service, and count its connections on the server's host", () => {
  const metrics = new FlowMetrics();
  const counts = { opened: 1, accepted: 1, refused: 0, sent: 1, received: 1 };
  metrics.addTraffic(
    Object.values(ENDS).map((end) => ({ ...sampleEvent(end), ...counts })),
    names,
  );
  const all = { 'shop/api': 1, 'shop/api@us': 1, 'shop/api@ap': 1 };
  assert.deepEqual(valuesOf(metrics, 'weir_connections_opened_total'), all);
  for (const now of [0, 10 * MINUTE]) metrics.expire(new Set(['api@us', 'web']), now);
  assert.deepEqual(valuesOf(metrics, 'weir_connections_opened_total'), { 'shop/api@us': 1 });
});

test('all containers of another cluster together get as many series as one own source', () => {
  const metrics = new FlowMetrics();
  const flow = from('us');
  for (let number = 0; number < 5000; number++)
    metrics.add({
      ...flow,
      source: { ...flow.source, composeService: number === 0 ? 'a"\n@b' : `s${number}` },
    });
  metrics.add(from('own'));
  const values = valuesOf(metrics, 'hubble_drop_total');
  const samples = listSamples(metrics.read()).filter(({ name }) => name === 'hubble_drop_total');
  assert.equal(samples.length, MAX_SERIES.counter / 8 + 2);
  assert.equal(
    samples.reduce((sum, { value }) => sum + value, 0),
    5001,
  );
  assert.ok(Object.keys(values).every((source) => /^(shop\/s\d+@us|other@us|shop\/api)$/.test(source)));
  assert.equal(values['shop/api'], 1);
});

test("a denied client of another cluster gets a hint from the server's rules, and never from its own labels", () => {
  const flow = from('us');
  const source = { ...flow.source, labels: [...flow.source.labels, 'weir:network=shop'] };
  const destination = { ...flow.destination, labels: ['weir:network=shop'] };
  const hintWith = (ingress: string): string =>
    flowHint({ ...flow, source, destination, ruleLabels: [`weir:from=weir.ingress=${ingress}`] }) ?? '';
  assert.match(hintWith('api:80'), /\(add api@us:80\)$/);
  assert.match(hintWith('10.222.0.0/16'), /\(add weir:cluster=us\)$/);
  assert.equal(hintWith('10.223.0.0/16'), '');
  const request = { kind: 'http', method: '', path: '', host: '' } as const;
  const labels = [...source.labels, 'container:weir.egress=api:80'];
  assert.equal(flowHint({ ...flow, source: { ...source, labels }, destination, request }), undefined);
});
