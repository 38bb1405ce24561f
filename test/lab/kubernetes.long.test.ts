/** Two real nodes of Kubernetes with weir as their only network, and without kube-proxy. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { KubeCluster } from './kube-cluster.ts';
import { POD_IMAGE } from './kube-node.ts';
import { until } from './run.ts';

const CURL = ['curl', '-gfsS', '--noproxy', '*', '--max-time', '3'];
let cluster: KubeCluster;

/** A Deployment whose pod answers on `port` with the Deployment's name. */
function deployment(name: string, node: string, { port = 80, spec = {}, hostPort = 0 } = {}): object {
  const probe = { httpGet: { port: 'http' }, periodSeconds: 2, timeoutSeconds: 5 };
  const container = {
    name,
    image: POD_IMAGE,
    imagePullPolicy: 'Never',
    command: ['sh', '-c', `echo ${name} >/www/index.html && exec httpd -f -h /www -p ${port}`],
    ports: [{ name: 'http', containerPort: port, ...(hostPort > 0 && { hostPort }) }],
    readinessProbe: probe,
    livenessProbe: { ...probe, failureThreshold: 10 },
  };
  const labels = { app: name };
  const pod = { nodeName: node, terminationGracePeriodSeconds: 0, containers: [container], ...spec };
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } },
  };
}

function service(name: string, clusterIP: string): object {
  const spec = { clusterIP, selector: { app: name }, ports: [{ port: 80, targetPort: 'http' }] };
  return { apiVersion: 'v1', kind: 'Service', metadata: { name }, spec };
}

async function available(...names: string[]): Promise<void> {
  const deployments = names.map((name) => `deployment/${name}`);
  await cluster.kubernetes.kubectl('wait', '--for=condition=Available', '--timeout=170s', ...deployments);
}

/** Returns the answer, or undefined if there is none. */
async function get(client: string, target: string): Promise<string | undefined> {
  const command = ['exec', `deployment/${client}`, '--', ...CURL, `http://${target}`];
  const { code, stdout, stderr } = await cluster.kubernetes.attemptKubectl(...command);
  if (code !== 0) assert.match(stderr, /curl: \(\d+\)/);
  return code === 0 ? stdout.trim() : undefined;
}

function answers(client: string, target: string, name: string | undefined): Promise<boolean> {
  return until(
    `${client} gets ${name ?? 'nothing'} from ${target}`,
    async () => (await get(client, target)) === name,
  );
}

/** Returns the pod's IPv4 and IPv6 address as they are written in a URL. */
async function addressesOf(name: string): Promise<string[]> {
  const path = 'jsonpath={.items[0].status.podIPs[*].ip}';
  const addresses = (await cluster.kubernetes.kubectl('get', 'pods', '-l', `app=${name}`, '-o', path)).split(
    ' ',
  );
  assert.equal(addresses.length, 2);
  return addresses.map((address) => (address.includes(':') ? `[${address}]` : address));
}

describe('two nodes of Kubernetes', () => {
  before(async () => {
    cluster = await KubeCluster.start({
      name: 'kube',
      nodes: 2,
      hasDns: true,
      flags: ['--subnet', 'fd44::/64'],
    });
    await cluster.kubernetes.apply([
      deployment('web', 'node1', { hostPort: 8080 }),
      deployment('client', 'node2'),
      deployment('other', 'node2'),
      deployment('system', 'node2', { port: 8090, spec: { hostNetwork: true } }),
      service('web', '10.96.1.1'),
      service('system', '10.96.1.2'),
    ]);
    await available('web', 'client', 'other', 'system');
  });
  after(() => cluster?.[Symbol.asyncDispose]());

  test('a pod reaches a pod of the other node by IPv4 and IPv6', async () => {
    for (const address of await addressesOf('web')) assert.equal(await get('client', address), 'web');
  });

  test('a host port answers the world and pods', async () => {
    assert.equal(await cluster.world.run([...CURL, 'http://192.168.80.1:8080']), 'web');
    assert.equal(await get('client', '192.168.80.1:8080'), 'web');
  });

  test('a pod with hostNetwork and the pods of the other node reach each other', async () => {
    for (const address of await addressesOf('web')) assert.equal(await get('system', address), 'web');
    assert.equal(await get('web', '192.168.80.2:8090'), 'system');
  });

  test('a ClusterIP answers pods, its own backend and nodes, also with a backend in hostNetwork', async () => {
    for (const client of ['client', 'web', 'system']) {
      await answers(client, '10.96.1.1', 'web');
      await answers(client, '10.96.1.2', 'system');
    }
  });

  test("CoreDNS reaches the API server's ClusterIP, and resolves a Service", async () => {
    await answers('client', 'web', 'web');
  });

  test('a NetworkPolicy admits only the selected pods and the probes of kubelet', async () => {
    const from = [{ podSelector: { matchLabels: { app: 'client' } } }];
    const spec = {
      podSelector: { matchExpressions: [{ key: 'app', operator: 'In', values: ['web', 'late'] }] },
      ingress: [{ from, ports: [{ port: 'http' }] }],
    };
    const policy = {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      metadata: { name: 'web' },
      spec,
    };
    await cluster.kubernetes.apply([policy, deployment('late', 'node1')]);
    await available('late');
    await answers('other', '10.96.1.1', undefined);
    for (const address of await addressesOf('late')) {
      assert.equal(await get('other', address), undefined);
      assert.equal(await get('client', address), 'late');
    }
    assert.equal(await get('client', '10.96.1.1'), 'web');
    assert.notEqual((await cluster.world.attempt([...CURL, 'http://192.168.80.1:8080'])).code, 0);
  });

  test('the status of both nodes is Ok with the printed permissions', async () => {
    for (const host of cluster.hosts) {
      let text = '';
      const isOk = async (): Promise<boolean> => {
        text = (await host.attemptWeir('status', '-o', 'json')).stdout;
        return (JSON.parse(text) as { state: string }).state === 'ok';
      };
      await until('the status is Ok', isOk).catch(() => assert.fail(text));
    }
  });
});
