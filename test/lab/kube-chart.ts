/** What the tests of the chart share: weir's image, a cluster that has it, and commands for that cluster. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import type { api } from '../../base/core/index.ts';
import { CHECKOUT, type LabHost } from './host.ts';
import { KubeCluster } from './kube-cluster.ts';
import { POD_IMAGE } from './kube-node.ts';
import { run, until } from './run.ts';

export const SLOW_MS = 600_000;
export const CURL = 'curl -gs --noproxy "*" -m 5 -o /dev/null -w "%{http_code}\\n"';
export const WEB = 'http://10.96.1.1';
export const RELEASE = ['weir', join(CHECKOUT, 'chart'), '--namespace', 'kube-system'];
let image: string;
/** The cluster that was started last. The commands of this file act on it. */
let cluster: KubeCluster;

/** Builds the image before the tests of the current suite, and removes it after them. */
export function useImage(): void {
  let folder: string;
  before(async () => {
    folder = temporaryFolder();
    image = join(folder, 'image.tar');
    const native = join(folder, 'native.tar');
    await run([join(CHECKOUT, 'scripts/image'), native], { timeoutMs: 1_800_000 });
    await run([join(CHECKOUT, 'scripts/image-index'), image, native]);
  });
}

export async function startCluster(options: Parameters<typeof KubeCluster.start>[0]): Promise<KubeCluster> {
  cluster = await KubeCluster.start(options);
  for (const node of cluster.nodes) await node.importArchive(image);
  return cluster;
}

export const stopCluster = (): Promise<void> => cluster?.[Symbol.asyncDispose]();

export const kubectl = (...words: string[]): Promise<string> => cluster.kubernetes.kubectl(...words);
export const inPod = (name: string, script: string): Promise<string> =>
  kubectl('exec', name, '--', 'sh', '-c', script);

export function helm(...values: string[]): Promise<string> {
  const sets = ['cni.confDir=/opt/cni/net.d', 'subnets={fd44::/64}', ...values].flatMap((each) => [
    '--set',
    each,
  ]);

  return cluster.kubernetes.helm('upgrade', '--install', ...RELEASE, ...sets, '--wait', '--timeout', '14m');
}

export async function startPods(nodes: Record<string, string>): Promise<void> {
  const command = ['sh', '-c', 'echo up >/www/index.html && exec httpd -f -h /www -p 80'];
  await cluster.kubernetes.apply(
    Object.entries(nodes).map(([name, nodeName]) => ({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name, labels: { app: name.replace(/\d$/, '') } },
      spec: {
        nodeName,
        terminationGracePeriodSeconds: 0,
        containers: [{ name, image: POD_IMAGE, imagePullPolicy: 'Never', command }],
      },
    })),
  );
  await kubectl('wait', '--for=condition=Ready', '--timeout=170s', 'pod', ...Object.keys(nodes));
}

export function answers(pod: string, url: string, code: string): Promise<boolean> {
  return until(
    `${pod} gets ${code} from ${url}`,
    async () => (await inPod(pod, `${CURL} ${url}; true`).catch(() => '')) === code,
    SLOW_MS,
  );
}

export async function hasHosts(host: LabHost, names: string[]): Promise<void> {
  const list = async (): Promise<string> =>
    (await host.weirJson<api.Node[]>('node', 'list'))
      .map(({ name }) => name)
      .toSorted()
      .join();
  await until(
    `the hosts are ${names.join()}`,
    async () => (await list().catch(() => '')) === names.join(),
    SLOW_MS,
  );
}

export async function isHealthy(host: LabHost): Promise<void> {
  let status = '';
  const isOk = async (): Promise<boolean> =>
    /Overall: +Ok/.test((status = (await host.attemptWeir('status')).stdout));
  await until('the status is Ok', isOk, 180_000).catch(() => assert.fail(status));
}

export async function addBareNode(): Promise<void> {
  const node = await cluster.addNode({ name: 'chart-new', isBare: true });
  await node.importArchive(image);
  await until(
    `${node.name} is ready`,
    () =>
      node.ready().then(
        () => true,
        () => false,
      ),
    SLOW_MS,
  );
}

export const SERVICE = `{ apiVersion: v1, kind: Service, metadata: { name: web }, spec: { clusterIP: 10.96.1.1, selector: { app: web }, ports: [{ port: 80 }] } }`;
