/** Measures the time until a changed NetworkPolicy is in force, with packets between two pods. */
import { fileURLToPath } from 'node:url';
import type { api } from '../../base/core/index.ts';
import { LabHost, until } from '../../test/index.ts';
import type { Bench } from '../bench.ts';
import { spread } from '../spread.ts';
import { createObjects, makeNode, startPods } from './memory.ts';

const MAIN = fileURLToPath(new URL('policy-change-main.js', import.meta.url));
const PODS = 100;
const FIRST_PORT = '20000';

export function policyChange(policies: number): Bench {
  return async (_testbed, rounds) => {
    await using host = await LabHost.start({ name: 'kube-change', isWithoutDocker: true });
    const kubernetes = await makeNode(host);
    await createObjects(kubernetes, { pods: PODS, services: 0, policies });
    await startPods(host, kubernetes);
    const endpoints = await host.weirJson<api.Endpoint[]>('endpoint', 'list');
    const target = endpoints.find(({ containerName }) => containerName === 'default/pod0')?.ipv4 ?? '';
    const inPod = (pod: string, ...command: string[]): string[] => [
      'nsenter',
      `--net=/run/netns/${pod}`,
      ...command,
    ];
    const main = (role: string): string[] => [process.execPath, MAIN, role, FIRST_PORT, String(rounds)];
    host.machine.background(inPod('pod0', ...main('echo')));
    await until('the pod listens', async () =>
      (await host.run(inPod('pod0', 'ss', '-Hlnu'))).includes(FIRST_PORT),
    );
    const output = await host.run(inPod('pod2', ...main('change'), target, kubernetes.kubeconfig));
    const value = spread(output.trim().split('\n').map(Number));
    const what = 'from the request to the API server until a packet passes';
    return {
      title: `A changed NetworkPolicy among ${policies}, on a node with ${PODS} pods`,
      figures: [{ what, unit: 'ms', value, rounds, bar: { atMost: 100 } }],
    };
  };
}
