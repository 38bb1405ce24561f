/** An HTTP server on loopback that stands in for webhooks, and a folder for the files of a host. */
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../base/core/folder.test-support.ts';

interface Receiver {
  url: string;
  requests: { headers: IncomingHttpHeaders; body: string }[];
  respond: (response: ServerResponse) => unknown;
}

export async function startReceiver(context: TestContext): Promise<Receiver> {
  const receiver: Receiver = { url: '', requests: [], respond: (response) => response.end() };
  const server = createServer((request, response) => {
    void text(request).then((body) => {
      receiver.requests.push({ headers: request.headers, body });
      return receiver.respond(response);
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  context.after(() => server.close().closeAllConnections());
  receiver.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/hush`;
  return receiver;
}

export function writeWebhooks(content: string | Buffer): { folder: string; file: string } {
  const folder = temporaryFolder();
  const file = join(folder, 'webhooks');
  writeFileSync(file, content, { mode: 0o600 });
  return { folder, file };
}
