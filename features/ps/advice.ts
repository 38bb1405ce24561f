/** Says what has no effect for a container on one of Docker's bridges, and names the remedy. */
import { driverAdvice } from '../bridges/index.ts';
import { type PortFacts, portsWithHiddenClients } from './ports.ts';
import type { Workload } from './workloads.ts';

export const BRIDGES_OFF = 'rules do not hold on bridges; run `weir bridges on`';

export function findAdvice(workload: Workload, facts: PortFacts & { areBridgesOn: boolean }): string[] {
  if (!workload.networks.some(({ isBridge }) => isBridge)) return [];
  return [
    ...(facts.areBridgesOn ? [] : [BRIDGES_OFF]),
    ...driverAdvice(workload.labels, workload.endpoints),
    ...portsWithHiddenClients(workload, facts).map(
      ({ port, clients }) =>
        `at port ${port}, Docker can hide ${clients.join(', ')}, which is then denied as world; ${clients.includes('host') ? 'publish it on 127.0.0.1, or ' : ''}run \`weir adopt\``,
    ),
  ];
}
