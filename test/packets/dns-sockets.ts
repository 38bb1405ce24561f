/** Sockets in place of those of the agent's DNS proxy. They are in the namespace of the rig's devices. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { openAnyAddress } from '../../base/kernel/index.ts';
import { enterOwnNamespace } from './own-namespace.ts';

/** BPF_F_CURRENT_NETNS, by which the programs find these sockets. */
export const CURRENT = 0xffff_ffff;
/** The port from which the agent forwards queries. */
export const FORWARDING_PORT = 1053;

enterOwnNamespace();

for (const family of [4, 6] as const)
  for (const port of [53, FORWARDING_PORT]) {
    createSocket(family === 4 ? 'udp4' : 'udp6')
      .unref()
      .bind({ fd: openAnyAddress(family, port, 'UDP') });
    const server = createServer().listen({ fd: openAnyAddress(family, port) });
    await once(server.unref(), 'listening');
  }
