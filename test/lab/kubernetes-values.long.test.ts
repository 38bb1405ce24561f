/** What Helm makes of the chart's values. It needs no cluster. */
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';
import { yaml } from '../../base/core/index.ts';
import { kubeProgram } from '../support/peers.ts';
import { CHECKOUT } from './host.ts';
import { run } from './run.ts';

const CHART = join(CHECKOUT, 'chart');
const folder = temporaryFolder();

interface Template {
  metadata: object;
  spec: Record<string, unknown> & { containers: [{ image: string; resources: object }] };
}

function render(values: object, chart = CHART): Promise<string> {
  const command = ['env', `HOME=${folder}`, kubeProgram('helm'), 'template', 'weir', chart, '--values', '-'];
  return run(command, { input: JSON.stringify(values) });
}

async function podOf(values: object, chart?: string): Promise<Template> {
  const documents = yaml().parseAllDocuments(await render(values, chart));
  return documents.map((each) => each.toJS()).find((each) => each?.kind === 'DaemonSet').spec.template;
}

test('the usual values of a chart reach the pod', async () => {
  const digest = `sha256:${'0'.repeat(64)}`;
  const placement = {
    priorityClassName: '',
    tolerations: [],
    affinity: { nodeAffinity: {} },
  };
  const { metadata, spec } = await podOf({
    ...placement,
    enabled: true,
    image: { tag: 1, digest },
    resources: { limits: { memory: '1Gi' } },
    podAnnotations: { 'example.org/scrape': 'true' },
    podLabels: { team: 'net', 'app.kubernetes.io/name': 'other' },
  });
  assert.deepEqual(metadata, {
    labels: { team: 'net', 'app.kubernetes.io/name': 'weir' },
    annotations: { 'example.org/scrape': 'true' },
  });
  assert.deepEqual({ ...spec, ...placement }, spec);
  assert.equal(spec.containers[0].image, `weir:1@${digest}`);
  assert.deepEqual(spec.containers[0].resources, {
    requests: { cpu: '50m', memory: '250Mi' },
    limits: { memory: '1Gi' },
  });
});

test('a chart that is not enabled has no objects', async () => {
  assert.equal(await render({ enabled: false }), '');
});

test('the chart refuses a digest that is none', async () => {
  await assert.rejects(render({ image: { digest: 'latest' } }), /digest/);
});

test('the reused values of version 0.3.0 give the same pod as the defaults', async () => {
  const chart = join(folder, 'chart');
  cpSync(CHART, chart, { recursive: true });
  const values = yaml().parse(readFileSync(join(chart, 'values.yaml'), 'utf8'));
  const former = 'image imagePullSecrets apiServer subnets cni settings nodeSelector cleanup'.split(' ');
  delete values.image.digest;
  const kept = Object.fromEntries(former.map((name) => [name, values[name]]));
  writeFileSync(join(chart, 'values.yaml'), JSON.stringify(kept));
  assert.deepEqual(await podOf({}, chart), await podOf({}));
});
