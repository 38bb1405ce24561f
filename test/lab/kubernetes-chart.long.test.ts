/** The chart on real nodes: the installation, a rolling update, nodes that come and go, and the removal. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { IMAGE, importLabImage } from './containers.ts';
import {
  addBareNode,
  answers,
  CURL,
  hasHosts,
  helm,
  inPod,
  isHealthy,
  kubectl,
  RELEASE,
  SERVICE,
  SLOW_MS,
  startCluster,
  startPods,
  stopCluster,
  useImage,
  WEB,
} from './kube-chart.ts';
import type { KubeCluster } from './kube-cluster.ts';
import { until } from './run.ts';

let cluster: KubeCluster;

const POLICY = `
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: { name: web }
spec:
  endpointSelector: { matchLabels: { app: web } }
  ingress:
    - fromEndpoints: [{ matchLabels: { app: client } }]
      toPorts: [{ ports: [{ port: '80', protocol: TCP }], rules: { http: [{ method: GET, path: / }] } }]`;

describe('the chart', () => {
  useImage();

  describe('on three nodes without weir', () => {
    before(async () => {
      cluster = await startCluster({ name: 'chart', nodes: 3, isBare: true });
      rmSync(join(cluster.nodes[1]!.binDir, 'loopback'));
    });
    after(stopCluster);

    test('one command makes them a cluster that connects pods and enforces policy', async () => {
      await helm();
      await hasHosts(cluster.hosts[0]!, ['node1', 'node2', 'node3']);
      await cluster.kubernetes.apply(`${SERVICE}\n---${POLICY}`);
      await startPods({ web: 'node1', client: 'node2', other: 'node3' });
      await answers('client', WEB, '200');
      await answers('client', `${WEB}/private`, '403');
      await answers('other', WEB, '000');
      await answers('client', 'http://127.0.0.1', '200');
      for (const host of cluster.hosts) await isHealthy(host);
      assert.match(
        await kubectl('-n', 'kube-system', 'exec', 'daemonset/weir', '--', 'weir', 'status'),
        /Overall: +Ok/,
      );
    });

    test('a pod is not ready while containerd cannot call weir, and repairs what it can', async () => {
      const node = cluster.nodes[2]!;
      const selector = ['-n', 'kube-system', '-l', 'app.kubernetes.io/name=weir'];
      const waitFor = (condition: string): Promise<string> =>
        kubectl(
          'wait',
          'pod',
          ...selector,
          '--field-selector=spec.nodeName=node3',
          `--for=condition=${condition}`,
          '--timeout=170s',
        );
      const foreign = join(node.confDir, '00-a.conflist');
      writeFileSync(foreign, '{ "cniVersion": "1.0.0", "name": "a", "plugins": [{ "type": "ptp" }] }');
      for (const plugin of ['weir', 'loopback']) rmSync(join(node.binDir, plugin));
      await waitFor('Ready=false');
      assert.match(
        (await cluster.hosts[2]!.attemptWeir('status')).stdout,
        /finds no plugin weir in .*node\/cni\/bin: restart weir's pod .* the chart's value cni\.binDir/,
      );
      rmSync(foreign);
      await waitFor('Ready');
      await startPods({ client3: 'node3' });
      await answers('client3', WEB, '200');
    });

    test('traffic and policy continue while the DaemonSet rolls', async () => {
      const probes = [
        ['client', '', '200'],
        ['client', '/private', '403'],
        ['other', '', '000'],
      ] as const;
      const pods = (): Promise<string> => kubectl('-n', 'kube-system', 'get', 'pods', '-o', 'name');
      for (const [pod, path, code] of probes)
        await inPod(
          pod,
          `(while [ ! -e /stop ]; do ${CURL} ${WEB}${path}; sleep 0.2; done) >/${code} 2>&1 </dev/null &`,
        );
      const former = (await pods()).split('\n');
      await helm('settings.history-days=7', 'settings.local-segments=false');
      assert.match(await cluster.hosts[0]!.weir('config'), /local-segments +off/);
      assert.deepEqual(
        (await pods()).split('\n').filter((name) => former.includes(name)),
        [],
      );
      for (const [pod, , code] of probes)
        assert.equal(await inPod(pod, `touch /stop; sort -u /${code}`), code);
      for (const host of cluster.hosts) await isHealthy(host);
    });

    test('a Docker host joins, a new node needs no hand, and a deleted one is evicted', async () => {
      const docker = await cluster.addHost('chart-docker', false);
      const token = await kubectl(
        '-n',
        'kube-system',
        'exec',
        'daemonset/weir',
        '--',
        'weir',
        'cluster',
        'token',
      );
      await docker.weir('cluster', 'join', /cluster join (\S+)/.exec(token)![1]!);
      await cluster.hosts[2]![Symbol.asyncDispose]();
      await kubectl('delete', 'node', 'node3');
      const members = (): Promise<string> =>
        kubectl('-n', 'kube-system', 'get', 'secret', 'weir-cluster', '-o', 'jsonpath={.data}');
      await until('node3 is evicted', async () => !(await members()).includes('member.node3'), SLOW_MS);
      assert.match(
        await kubectl(
          '-n',
          'kube-system',
          'logs',
          '--tail=-1',
          '-l',
          'app.kubernetes.io/name=weir',
          '--ignore-errors',
        ),
        /evicted host node3/,
      );
      await addBareNode();
      await hasHosts(docker, ['host4', 'node1', 'node2', 'node5']);
      await startPods({ client5: 'node5' });
      await answers('client5', WEB, '200');
      const address = await kubectl('get', 'pod', 'client5', '-o', 'jsonpath={.status.podIP}');
      await importLabImage(docker);
      assert.equal(
        await docker.docker('run', '--rm', '--network', 'kubernetes', IMAGE, 'wget', '-qO-', address),
        'up',
      );
      await isHealthy(cluster.hosts[0]!);
    });

    test('a node that has lost its state joins again, and starts pods', async () => {
      const [host, node] = [cluster.hosts[1]!, cluster.nodes[1]!];
      await host.reboot();
      rmSync(join(node.folder, 'var/lib/weir'), { recursive: true });
      await node.boot();
      await answers('client', WEB, '200');
    });

    test('a misspelt setting fails the pod, which names it', async () => {
      await cluster.kubernetes.helm(
        'upgrade',
        ...RELEASE,
        '--reuse-values',
        '--set',
        'settings.policy-mod=always',
      );
      const messages = (): Promise<string> =>
        kubectl('-n', 'kube-system', 'get', 'pods', '-o', 'jsonpath={..terminated.message}');
      await until(
        'a pod has failed',
        async () => /unknown option.*policy-mod/.test(await messages()),
        SLOW_MS,
      );
    });

    test('the value cleanup removes weir from the nodes, also after a new start', async () => {
      await helm('cleanup=true');
      await helm();
      await hasHosts(cluster.hosts[0]!, ['node1', 'node2', 'node5']);
      await helm('cleanup=true');
      await cluster.kubernetes.helm('uninstall', 'weir', '--namespace', 'kube-system');
      for (const node of cluster.nodes.filter(({ name }) => name !== 'node3')) {
        assert.deepEqual(readdirSync(node.confDir), []);
        for (const path of ['root-opt/weir', 'var/lib/weir'])
          assert.ok(!existsSync(join(node.folder, path)), path);
      }
      assert.doesNotMatch(await cluster.hosts[0]!.run(['sh', '-c', 'ip link; nft list tables']), /weir/);
    });
  });
});
