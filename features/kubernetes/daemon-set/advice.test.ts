import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CommandError } from '../../../base/command/index.ts';
import { runtimeProblem } from '../install/runtime.ts';
import { type NodeFacts, nodeStatus } from '../install/status.ts';
import { CHART_REMEDIES } from '../remedies.ts';
import { adviceForChart } from './advice.ts';

test("in a pod, advice names the chart's values in place of flags", () => {
  const advice = (code: string, hint: string): string =>
    adviceForChart(new CommandError('it failed', { code, hint }));
  assert.equal(
    advice('CNI_FILE_UNWRITABLE', 'choose other folders with --bin-dir, --netavark-dir and --conf-dir'),
    "it failed (choose other folders with the chart's value cni.binDir and the chart's value cni.confDir)",
  );
  assert.match(advice('JOIN_REFUSED', 'use --node-name'), /node-name in \/etc\/weir\/weir.yaml/);
  for (const code of ['SUBNET_INVALID', 'POOL_OVERLAP', 'POOLS_EXHAUSTED', 'KUBECONFIG_INVALID'])
    assert.match(advice(code, 'use --flag'), /^it failed \([^-]*the chart's value/);
  assert.equal(
    advice('OTHER', 'run `weir cluster leave --force`'),
    'it failed (run `weir cluster leave --force`)',
  );
  assert.equal(adviceForChart(new Error('it failed')), 'it failed');
});

test("in a pod, the node's status advises no command that the pod runs itself", () => {
  const facts: NodeFacts = {
    nodeName: 'a',
    nodes: [{ name: 'b', addresses: [], isReady: true }],
    hosts: undefined,
    network: undefined,
    configuration: 'none',
    kubeProxy: undefined,
    runtimeProblem: runtimeProblem(
      { binDirs: ['/dev/null'], confDir: '/', needsLoopback: false },
      '/',
      CHART_REMEDIES,
    ),
    remedies: CHART_REMEDIES,
  };
  for (const hosts of [undefined, []]) {
    const advice = nodeStatus({ ...facts, hosts }).message;
    assert.match(advice, /cni\.binDir/);
    assert.doesNotMatch(advice, /`weir|--/);
  }
});
