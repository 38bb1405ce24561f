/** What the agent knows. The store and the backup of the cluster are left out: they contain keys and whole rules. */
import type { IncomingMessage } from 'node:http';
import type { api } from '../../base/core/index.ts';
import { MAX_BYTES, parseLines, type Source } from './source.ts';

const PATHS = [
  ...['version', 'status', 'config', 'endpoints', 'identities', 'networks', 'ipam', 'ips', 'names'],
  ...['policy', 'services', 'nodes', 'health', 'cluster', 'mesh', 'metrics', 'secrets', 'presets'],
  ...['policy', 'ct', 'ipcache', 'endpoint', 'lb', 'metrics'].map((map) => `bpf/${map}`),
];
const FLOWS: api.FlowQuery = { last: 2000, scope: 'local' };

export function agentSources(socket: string): Source[] {
  const json = (path: string): Source => ({
    file: `agent/${path.replace('/', '-')}.json`,
    read: async (signal) => ({ data: parse(await fetchResponse(socket, path, signal)) }),
  });
  const flows: Source = {
    file: 'agent/flows.jsonl',
    read: async (signal) => parseLines(await fetchResponse(socket, 'flows', signal, FLOWS)),
  };
  return [...PATHS.map(json), flows];
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new Error('the response is not from a weir agent');
  }
}

/** Unlike `Client`, it limits the whole time and the size. */
async function fetchResponse(
  socketPath: string,
  path: string,
  signal: AbortSignal,
  body?: object,
): Promise<string> {
  const { request } = process.getBuiltinModule('node:http'); // see base/core/http.ts
  const post = body && { method: 'POST', headers: { 'content-type': 'application/json' } };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ socketPath, path: `/v1/${path}`, agent: false, signal, ...post }, resolve)
      .on('error', (error) => reject(unreachable(error, socketPath)))
      .end(body && JSON.stringify(body));
  });
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += String(chunk);
    if (text.length > MAX_BYTES) throw new Error(`it has more than ${MAX_BYTES >> 20} MB`);
  }
  if (response.statusCode !== 200) throw new Error((parse(text) as api.Error).message);
  return text;
}

function unreachable(error: NodeJS.ErrnoException, socket: string): Error {
  if (error.code === 'EACCES') return new Error(`no permission to open ${socket}: run it as root`);
  const isDown = error.code === 'ENOENT' || error.code === 'ECONNREFUSED';
  return isDown ? new Error(`weir agent is not running at ${socket}`) : error;
}
