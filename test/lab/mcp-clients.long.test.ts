/** The official SDK of MCP in a sandbox, with a server on the host's loopback device. */
import assert from 'node:assert/strict';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { openServer } from '../../base/kernel/index.ts';
import { peer } from '../support/peers.ts';
import { IMAGE } from './containers.ts';
import { httpsLab } from './https-lab.ts';
import { MACHINE_PROGRAMS, runSandbox } from './sandbox-lab.ts';
import { inside } from './sockets.ts';

const lab = httpsLab('mcp-clients');
const SDK = peer('mcp-sdk');
const PORT = 6405;
/** Calls a denied tool, an allowed one with too much data, and an allowed one, with each transport. */
const CLIENT = `
  import { Client } from '@modelcontextprotocol/sdk/client/index.js';
  import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js';
  import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
  for (const [Transport, path] of [[StreamableHTTPClientTransport, 'mcp'], [SSEClientTransport, 'sse']]) {
    const client = new Client({ name: 'test', version: '1' });
    await client.connect(new Transport(new URL('http://localhost:${PORT}/' + path)));
    for (const [name, size] of [['drop', 0], ['search', 200000], ['search', 0]]) {
      const call = client.callTool({ name, arguments: { data: 'x'.repeat(size) } });
      console.log(path, await call.then(() => 'called', (error) => JSON.stringify(error.message)));
    }
    await client.close();
  }`;

/** Returns the listener of a server with Streamable HTTP at /mcp, and the older transport at /sse. It notes the called tools. */
function mcpServer(
  called: string[],
): (request: IncomingMessage, response: ServerResponse) => Promise<unknown> {
  let stream: ServerResponse | undefined;
  return async (request, response) => {
    if (request.method === 'GET' && request.url === '/sse') {
      stream = response.writeHead(200, { 'content-type': 'text/event-stream' });
      return stream.write('event: endpoint\ndata: /messages\n\n');
    }
    if (request.method !== 'POST') return response.writeHead(405).end();
    const { id, method, params } = (await json(request)) as {
      id?: number;
      method: string;
      params?: { name: string };
    };
    if (id === undefined) return response.writeHead(202).end();
    if (method === 'tools/call') called.push(params?.name ?? '');
    const serverInfo = { name: 'test', version: '1' };
    const result = {
      protocolVersion: '2025-06-18',
      capabilities: { tools: {} },
      serverInfo,
      content: [],
      tools: [],
    };
    const answer = JSON.stringify({ jsonrpc: '2.0', id, result });
    if (request.url === '/mcp')
      return response.writeHead(200, { 'content-type': 'application/json' }).end(answer);
    stream?.write(`event: message\ndata: ${answer}\n\n`);
    return response.writeHead(202).end();
  };
}

lab.test('a denied call fails with its reason, and the session continues', async (host) => {
  const called: string[] = [];
  const answer = mcpServer(called);
  const server = createServer((request, response) => void answer(request, response)).listen({
    fd: inside(host.machine, () => openServer('127.0.0.1', PORT, 'TCP')),
  });
  const mounts = [...MACHINE_PROGRAMS, '-v', `${SDK}:${SDK}:ro`, '-v', `${process.execPath}:/node:ro`];
  const { code, stdout, stderr } = await runSandbox(
    host,
    ['--allow', `localhost:${PORT} /(mcp|sse|messages) tool search`, '--fail-on-denied'],
    ['--rm', ...mounts, '-w', SDK, IMAGE, '/node', '--input-type=module', '-e', CLIENT],
  );
  server.close().closeAllConnections();
  assert.deepEqual([code, called], [77, ['search', 'search']], stdout + stderr);
  assert.match(
    stdout,
    /^mcp "MCP error 403: .*they allow: tool search.*\nmcp "MCP error 403: .*60 KiB.*\nmcp called\n/,
  );
  assert.match(stdout, /^sse ".*403.*they allow: tool search.*\nsse ".*403.*\nsse called\n/m);
});

const PYTHON_CLIENT = `
import anyio
from mcp import ClientSession
from mcp.client.sse import sse_client
async def main():
    async with sse_client('http://localhost:${PORT}/sse') as streams, ClientSession(*streams) as session:
        await session.initialize()
        try:
            await session.call_tool('drop')
        except Exception as error:
            print('failed:', error)
anyio.run(main)`;

lab.test("a denied call of Python's SDK does not hang on the older transport", async (host) => {
  const called: string[] = [];
  const answer = mcpServer(called);
  const server = createServer((request, response) => void answer(request, response)).listen({
    fd: inside(host.machine, () => openServer('127.0.0.1', PORT, 'TCP')),
  });
  const python = peer('mcp-python');
  const { stdout, stderr } = await runSandbox(
    host,
    ['--allow', `localhost:${PORT} /(sse|messages) tool search`],
    [
      '--rm',
      ...MACHINE_PROGRAMS,
      '-v',
      `${python}:${python}:ro`,
      IMAGE,
      `${python}/bin/python`,
      '-c',
      PYTHON_CLIENT,
    ],
  );
  server.close().closeAllConnections();
  assert.deepEqual([stdout, called], ['failed: Connection closed\n', []], stderr);
});
