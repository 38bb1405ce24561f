/** Envoy's admin interface has a thread of its own, so its answer says nothing about the one that serves requests. */
import { once } from 'node:events';
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import { inNetworkNamespace, openServer, startConnecting } from '../../../base/kernel/index.ts';
import { FIRST_PORT, SLOTS } from '../engine.ts';

const LOOPBACK = '127.0.0.1';

/** Opens a connection and ends it, which leaves no record. Resolves when Envoy has closed its side too. */
export async function probeWorker(namespace: string, signal: AbortSignal): Promise<void> {
  const fd = inNetworkNamespace(namespace, () => openServer(LOOPBACK, 0, 'TCP'));
  try {
    startConnecting(fd, LOOPBACK, FIRST_PORT + SLOTS.http.first);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  await once(new Socket({ fd, signal }).resume().end(), 'close');
}
