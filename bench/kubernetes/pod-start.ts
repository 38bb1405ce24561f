/** Measures the time from the creation of a pod until its program runs, compared with the reference plugin `ptp`. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { KubeCluster, POD_IMAGE, sleep, until } from '../../test/index.ts';
import { compare, paired } from '../paired.ts';
import type { Report } from '../report.ts';
import type { Testbed } from '../testbed.ts';

const PODS = '/api/v1/namespaces/default/pods';
const PREFIXES = { ptp: '10.88.', weir: '10.244.' };
/** For containerd to notice another configuration. */
const RELOAD_MS = 300;
const START_MS = 120_000;

function ptpConfiguration(dataDir: string): string {
  const ipam = { type: 'host-local', subnet: '10.88.0.0/24', dataDir, routes: [{ dst: '0.0.0.0/0' }] };
  const plugins = [
    { type: 'ptp', ipMasq: true, ipam },
    { type: 'portmap', capabilities: { portMappings: true } },
  ];
  return JSON.stringify({ cniVersion: '1.0.0', name: 'ptp', plugins });
}

/** The pod writes its address to a file in `folder`, and ends. Its label gives it a new identity. */
function podOf(name: string, folder: string): object {
  const container = {
    name,
    image: POD_IMAGE,
    imagePullPolicy: 'Never',
    command: ['sh', '-c', `ip -4 addr show eth0 >/out/new && mv /out/new /out/${name}`],
    volumeMounts: [{ name: 'out', mountPath: '/out' }],
  };
  const volumes = [{ name: 'out', hostPath: { path: folder } }];
  const spec = { nodeName: 'node1', restartPolicy: 'Never', containers: [container], volumes };
  return { metadata: { name, labels: { app: name } }, spec };
}

export async function podStart(_testbed: Testbed, rounds: number): Promise<Report> {
  await using cluster = await KubeCluster.start({ name: 'pod-start', nodes: 1 });
  const [host, node] = [cluster.hosts[0]!, cluster.nodes[0]!];
  const [folder, ptp] = [join(node.folder, 'out'), join(node.confDir, '00-ptp.conflist')];
  mkdirSync(folder);
  let count = 0;
  const once = async (plugin: keyof typeof PREFIXES): Promise<number> => {
    if (plugin === 'ptp') writeFileSync(ptp, ptpConfiguration(join(node.folder, 'ptp')));
    else rmSync(ptp, { force: true });
    await sleep(RELOAD_MS);
    const name = `pod${count++}`;
    const start = performance.now();
    await cluster.kubernetes.request('POST', PODS, podOf(name, folder));
    while (!existsSync(join(folder, name)) && performance.now() - start < START_MS) await sleep(2);
    const ms = performance.now() - start;
    if (!readFileSync(join(folder, name), 'utf8').includes(PREFIXES[plugin]))
      throw new Error(`${name} has no address of ${plugin}`);
    // DEL must find the same configuration
    await until('the pod has ended', async () => (await host.run(['ls', '/run/netns'])) === '');
    await cluster.kubernetes.request('DELETE', `${PODS}/${name}`);
    return ms;
  };
  const { base, weir, again } = await paired(rounds, {
    base: () => once('ptp'),
    weir: () => once('weir'),
    again: () => once('ptp'),
  });
  return {
    title: 'Start of a pod',
    sides: ['ptp', 'weir'],
    ratios: [
      compare({ what: 'until its program runs', unit: 'ms', bar: { atMost: 1.05 } }, weir, { base, again }),
    ],
  };
}
