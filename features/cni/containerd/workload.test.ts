import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ImageLabelsMode, Labels } from '../../../network/endpoint/index.ts';
import type { Workload } from '../attachments/contract.ts';
import { type CniRequest, parseAdd } from '../protocol/cni-request.ts';
import { Field } from '../protocol/fields.ts';
import { findWorkload } from '../labels/sources.ts';
import type { Containerd, ContainerMessage, ImageMessage } from './messages.ts';
import { workloadOfContainerd } from './workload.ts';

const NERDCTL = 'IgnoreUnknown=1;NERDCTL_CNI_DHCP_HOSTNAME=db';

function requestOf(id: string, args = '', config: object = {}): CniRequest {
  const env = { CNI_CONTAINERID: id, CNI_IFNAME: 'eth0', CNI_NETNS: '/proc/1/ns/net', CNI_ARGS: args };
  return parseAdd({ args: [], env, input: '' }, new Field({ name: 'shop', ...config }));
}

/** Has one image, with an index and two platforms of which one is present. */
class FakeContainerd implements Containerd {
  readonly containers = new Map<string, ContainerMessage>();
  tagged: ImageMessage | undefined = { target: { digest: 'index' }, updatedAt: { seconds: 1, nanos: 0 } };
  config: string;

  constructor(ofImage: Labels = {}) {
    this.config = JSON.stringify({ config: { Labels: ofImage } });
  }

  create(namespace: string, id: string, labels: Labels, seconds = 2): this {
    const createdAt = { seconds, nanos: 0 };
    this.containers.set(`${namespace}/${id}`, { id, labels, image: 'app', createdAt, extensions: {} });
    return this;
  }

  async list(): Promise<ContainerMessage[]> {
    return [];
  }

  async container(namespace: string, id: string): Promise<ContainerMessage | undefined> {
    return this.containers.get(`${namespace}/${id}`);
  }

  async extend(namespace: string, id: string, name: string, value: Buffer): Promise<void> {
    this.containers.get(`${namespace}/${id}`)!.extensions[name] = { typeUrl: name, value };
  }

  async image(): Promise<ImageMessage | undefined> {
    return this.tagged;
  }

  async content(_namespace: string, digest: string): Promise<Buffer | undefined> {
    const text = new Map([
      ['index', '{"manifests":[{"digest":"absent"},{"digest":"manifest"}]}'],
      ['manifest', '{"config":{"digest":"config"}}'],
      ['config', this.config],
    ]).get(digest);
    return text === undefined ? undefined : Buffer.from(text);
  }

  async workload(id: string, args = '', mode: ImageLabelsMode = 'count'): Promise<Workload> {
    return (await workloadOfContainerd(this, requestOf(id, args), mode)) ?? assert.fail('not found');
  }
}

test('namespace and ID can have dashes, unless two containers fit', async () => {
  const containerd = new FakeContainerd().create('my-team', 'web-1', {});
  const { name, labels } = (await containerd.workload('my-team-web-1')).container;
  assert.deepEqual([name, labels], ['web-1', { 'containerd.namespace': 'my-team' }]);
  containerd.create('my', 'team-web-1', {});
  await assert.rejects(containerd.workload('my-team-web-1'), { code: 'LABELS_UNKNOWN' });
});

test('a container of ctr that is created again has another ID', async () => {
  const first = await new FakeContainerd().create('a', 'web', {}).workload('a-web');
  const second = await new FakeContainerd().create('a', 'web', {}, 3).workload('a-web');
  assert.notEqual(first.container.id.slice(0, 12), second.container.id.slice(0, 12));
});

test("nerdctl's labels give name, aliases, networks and DNS, and are no labels of the container", async () => {
  const containerd = new FakeContainerd().create('a', 'f00', {
    'nerdctl/name': 'blog-db-1',
    'nerdctl/hostname': 'pg',
    'nerdctl/networks': '["back","shop"]',
    'nerdctl/dns': '{"DNSServers":["192.0.2.53"],"DNSSearchDomains":["Corp.Example."]}',
    'io.containerd.image.config.stop-signal': 'SIGTERM',
    'containerd.io/restart.status': 'running',
    'com.docker.compose.service': 'db',
  });
  const { container, aliases, dns } = await containerd.workload('a-f00', NERDCTL);
  assert.deepEqual(
    [container.name, aliases, container.networks],
    ['blog-db-1', ['pg', 'db'], ['shop', 'back']],
  );
  assert.deepEqual(Object.keys(container.labels), ['com.docker.compose.service', 'containerd.namespace']);
  assert.deepEqual(dns, { servers: ['192.0.2.53'], searches: ['corp.example'] });
});

test("an image's labels stay its own after it is removed, and count by the setting", async () => {
  const ofImage = { 'weir.service': 'store:80', tier: 'back' };
  const containerd = new FakeContainerd(ofImage).create('a', 'web', { ...ofImage, 'weir.egress': 'none' });
  const keys = async (mode: ImageLabelsMode): Promise<string[]> =>
    Object.keys((await containerd.workload('a-web', '', mode)).container.labels);
  assert.deepEqual(await keys('count'), ['tier', 'weir.egress', 'containerd.namespace']);
  containerd.tagged = undefined;
  assert.deepEqual(await keys('ignore'), ['weir.egress', 'containerd.namespace']);
});

test('a container with labels for weir does not start if its image has changed before its first start', async () => {
  const labels = { 'weir.egress': 'world', 'nerdctl/image-digest': 'index' };
  const containerd = new FakeContainerd()
    .create('a', 'web', labels, 0)
    .create('a', 'plain', { tier: 'back' }, 0);
  await assert.rejects(containerd.workload('a-web'), /removed or replaced/);
  assert.equal((await containerd.workload('a-plain')).container.labels['tier'], 'back');
  // the same image, pulled again
  assert.equal((await containerd.workload('a-web', NERDCTL)).container.labels['weir.egress'], 'world');
});

test('an image cannot hide labels in keys that Go reads differently', async () => {
  for (const second of ['Labels', 'labels', 'Label\u017F']) {
    const containerd = new FakeContainerd().create('a', 'web', { 'weir.egress': 'world' });
    containerd.config = `{"config":{"${second}":{"weir.egress":"world"},"Labels":{}}}`;
    await assert.rejects(containerd.workload('a-web'), /ambiguous key/);
  }
});

test('calls of kubelet and Podman 4 are refused, and so is one whose containerd is down', async () => {
  const find = (args: string, config?: object): Promise<Workload> =>
    findWorkload(requestOf('a-web', args, config), 'count');
  await assert.rejects(find('K8S_POD_NAMESPACE=a;K8S_POD_NAME=web'), /Kubernetes/);
  await assert.rejects(find('IgnoreUnknown=1;K8S_POD_NAME=web'), /Podman/);
  await assert.rejects(find('', { containerdSocket: 'relative' }), { code: 'CNI_CONFIG' });
  await assert.rejects(find('', { containerdSocket: `${import.meta.filename}.sock` }), {
    code: 'LABELS_UNKNOWN',
  });
});
