/**
 * A user may give a container of `ctr` or nerdctl labels with weir's rules, but start it on another plugin's network,
 * where they are not enforced. To warn about that, `weir status` needs all of containerd's running containers, not only
 * those that weir has connected. This file lists them: it finds containerd's "tasks" (running containers) in its state
 * folder, and reads their labels through its API.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { unlessGone } from '../../../base/core/index.ts';
import type { RunningWorkload } from '../../../network/endpoint/index.ts';
import type { AttachmentTable } from '../attachments/table.ts';
import { CONTAINERD_SOCKET, withContainerd } from './connect.ts';
import { workloadId, NERDCTL } from './workload.ts';

/** The subfolder of containerd's state folder that has NAMESPACE/ID for each task. */
const TASKS = 'io.containerd.runtime.v2.task';
/**
 * The namespaces of Docker, Kubernetes and BuildKit, which keep their labels elsewhere. A host with only these never
 * loads the API client.
 */
const OF_OTHERS = /^(moby|plugins\.moby|k8s\.io|buildkit)/;

export class ContainerdContainers {
  readonly #attachments: Pick<AttachmentTable, 'all'>;
  readonly #sockets = new Set([CONTAINERD_SOCKET]);
  /** A cache by task and process ID. A change of labels takes effect only at the next start. */
  #cache = new Map<string, RunningWorkload | undefined>();

  constructor(attachments: Pick<AttachmentTable, 'all'>) {
    this.#attachments = attachments;
  }

  /** Rejects if containerd does not answer for a new container. */
  async running(): Promise<RunningWorkload[]> {
    for (const { runtime, store } of this.#attachments.all())
      if (runtime === 'containerd' && store) this.#sockets.add(store);
    const found = new Map<string, RunningWorkload | undefined>();
    for (const socket of this.#sockets)
      for (const task of tasksIn(join(dirname(socket), TASKS))) {
        const key = [socket, task.namespace, task.id, task.pid].join(' ');
        found.set(key, this.#cache.has(key) ? this.#cache.get(key) : await read(socket, task));
      }
    this.#cache = found;
    return [...found.values()].filter((container) => container !== undefined);
  }
}

interface Task {
  namespace: string;
  id: string;
  pid: number;
}

function tasksIn(folder: string): Task[] {
  const list = (path: string): string[] => unlessGone(() => readdirSync(path)) ?? [];
  return list(folder)
    .filter((namespace) => !OF_OTHERS.test(namespace))
    .flatMap((namespace) =>
      list(join(folder, namespace)).flatMap((id) => {
        const pid = Number(unlessGone(() => readFileSync(join(folder, namespace, id, 'init.pid'), 'utf8')));
        return pid > 0 ? { namespace, id, pid } : [];
      }),
    );
}

async function read(socket: string, { namespace, id, pid }: Task): Promise<RunningWorkload | undefined> {
  const container = await withContainerd(socket, (client) => client.container(namespace, id));
  if (container === undefined) return undefined;
  const { labels } = container;
  return { id: workloadId({ namespace, container }), name: labels[`${NERDCTL}name`] || id, labels, pid };
}
