/**
 * `weir ui`: starts a web server on 127.0.0.1 for the page that shows a live map of the containers' connections and
 * denials. It prints the page's address, and runs until the user interrupts it. ../page-server.ts is the server.
 */
import { once } from 'node:events';
import { type Command, InvalidArgumentError } from 'commander';
import type { Context } from '../../base/command/index.ts';

function parsePort(text: string): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new InvalidArgumentError('Write a number from 1 to 65535.');
}

export function addUi(program: Command, context: Context): void {
  program
    .command('ui')
    .description('serve a live map of connections and denials for the browser, until interrupted')
    .option('--port <number>', 'port on 127.0.0.1 (default: a free one)', parsePort)
    .action(async (options: { port?: number }, command: Command) => {
      const { io } = context;
      const client = context.client(command);
      // fails now if no agent is running, before an address is printed
      await client.call('getVersion');
      const { servePage } = await import('../page-server.ts');
      const { url, port, close } = await servePage(client, options.port ?? 0);
      io.out(`${url}\n`);
      io.err(
        `Open this address in a browser. It gives read access to all flows. Ctrl-C ends it.\n` +
          `From another machine, first run: ssh -L ${port}:127.0.0.1:${port} HOST\n`,
      );
      if (!io.interrupted.aborted) await once(io.interrupted, 'abort');
      close();
    });
}
