/** Hubble's API: always on hubble.sock, and on TCP with --hubble-listen. */
import { join } from 'node:path';
import { backgroundTasks } from '../../base/core/index.ts';
import { HubbleServer, tcpAccessOf } from '../../observe/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { flowQueriesSubsystem } from './flow-queries.ts';

/** Throws UserError CONFIG_INVALID. A port that is in use is tried again, and `weir status` shows the failing task. */
export const hubbleSubsystem = defineSubsystem({
  name: "Hubble's API",
  needs: [flowQueriesSubsystem],
  open: async ({ config, log, supervisor, flowSource }) => {
    const access = await tcpAccessOf(config);
    const server = new HubbleServer(flowSource, log);
    const tcp = backgroundTasks(
      supervisor,
      access === undefined
        ? []
        : [
            {
              name: "serve Hubble's API at --hubble-listen",
              run: async () => void (await server.listenOnTcp(access)),
              maxRetryMs: 5000,
            },
          ],
    );
    return {
      serve: async () => {
        await server.listenOnSocket(join(config.runDir, 'hubble.sock'));
        await tcp.serve();
      },
      close: async () => {
        await tcp.close();
        await server.close();
      },
    };
  },
});
