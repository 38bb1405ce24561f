/**
 * Opens connections to containerd, from which the agent reads the labels of containers that `ctr` or nerdctl start.
 * client.ts is imported on demand, so that a host without such containers does not load the gRPC library.
 */
import type { Containerd } from './messages.ts';

export const CONTAINERD_SOCKET = '/run/containerd/containerd.sock';
const LIMIT_MS = 10_000;

/** Connects to containerd for the time of `work`, whose calls have a common time limit. */
export async function withContainerd<T>(
  socket: string,
  work: (containerd: Containerd) => Promise<T>,
): Promise<T> {
  const { ContainerdClient } = await import('./client.ts');
  const client = new ContainerdClient(socket, LIMIT_MS);
  try {
    return await work(client);
  } finally {
    client.close();
  }
}

/** Connects to containerd and calls `ContainerdClient.watch`. Close the result even after `onEnd`. */
export async function watchContainerd(
  socket: string,
  onEvent: () => void,
  onEnd: () => void,
): Promise<{ close(): void }> {
  const { ContainerdClient } = await import('./client.ts');
  const client = new ContainerdClient(socket, LIMIT_MS);
  client.watch(onEvent, onEnd);
  return client;
}
