/** Follows the ranges of other clusters: routes in containers, the end of former connections, and overlaps. */
import type { api, Subsystem, Task, TaskOptions } from '../../base/core/index.ts';
import { defineSubsystem } from '../../base/feature/index.ts';
import type { MeshPrefixes } from '../../cluster/index.ts';
import type { Datapath } from '../../network/datapath/index.ts';
import type { Endpoints, Runtime } from '../../network/endpoint/index.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  networksSubsystem,
  readySubsystem,
  runtimeSubsystem,
} from '../../network/feature.ts';
import { laterOverlaps } from '../../network/index.ts';
import { endFormerConnections, formerAddresses } from './former-connections.ts';

const CHECK_MS = 1_000;
const MAX_RETRY_MS = 5_000;

interface Sources {
  meshPrefixes: MeshPrefixes;
  datapath: Datapath;
  endpoints: Endpoints;
  runtime: Runtime;
}

export const meshNetworksSubsystem = defineSubsystem({
  name: 'mesh networks',
  needs: [networksSubsystem, datapathSubsystem, endpointsSubsystem, runtimeSubsystem, readySubsystem],
  open: (inputs): Subsystem => {
    const { supervisor, meshPrefixes, overlapSources } = inputs;
    let tasks: Task[] = [];
    const follow = (): void => {
      if (tasks.length > 0) for (const task of tasks) task.wake();
      else if (meshPrefixes.foreign.length > 0) tasks = rangeTasks(inputs).map((task) => supervisor.start(task));
    };
    const status = (): api.Component | undefined => {
      if (meshPrefixes.own.length + meshPrefixes.foreign.length === 0) return undefined;
      const message = laterOverlaps(meshPrefixes, overlapSources()).join('; ');
      return message === '' ? undefined : { state: 'warning', message };
    };
    return {
      status: { 'mesh ranges': status },
      serve: () => {
        meshPrefixes.onChange.add(follow);
        follow();
      },
      close: async () => void (await Promise.all(tasks.map((task) => task.stop()))),
    };
  },
});

function rangeTasks(sources: Sources): TaskOptions[] {
  const { meshPrefixes, datapath, endpoints } = sources;
  const retry = { maxRetryMs: MAX_RETRY_MS };
  const close = (): void => datapath.updateNetworks();
  return [
    { ...retry, name: 'store the ranges of other clusters', run: () => meshPrefixes.save() },
    { ...retry, isVital: true, name: 'close the ranges of other clusters', run: close },
    { ...retry, name: 'route containers to other clusters', run: () => endpoints.updateMeshRoutes() },
    {
      ...retry,
      everyMs: CHECK_MS,
      name: 'end connections with a former cluster',
      run: () => endDue(sources),
    },
  ];
}

async function endDue({ meshPrefixes, datapath, endpoints, runtime }: Sources): Promise<void> {
  for (const range of meshPrefixes.due()) {
    const connected = meshPrefixes.foreign.filter(({ closedUntil }) => closedUntil === undefined);
    const isFormer = formerAddresses(
      range.cidr,
      connected.map(({ cidr }) => cidr),
    );
    // as long as its containers are in the datapath, new connections can begin
    const isUnreachable = ![...datapath.overlay.list().keys()].some(isFormer);
    const namespaces = [...endpoints.meshSandboxes()].flatMap(
      (sandbox) => runtime.namespaceOf(sandbox) ?? [],
    );
    const hasSockets = await endFormerConnections({ datapath, namespaces, isFormer });
    if (isUnreachable) meshPrefixes.noteEnded(range, hasSockets);
  }
}
