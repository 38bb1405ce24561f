/**
 * The checker's HTTP server for denied requests of git, MCP and GraphQL. HAProxy sends such a request here in place of
 * its real server, with the reason in a header (../haproxy/refusal-config.ts). The server reads the whole body, because
 * a client that is still sending would report a broken connection, and then answers as refusal.ts says.
 */
import type { IncomingMessage, Server as HttpServer, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:net';
import { buildRefusal, END_BYTES, type Protocol, START_BYTES } from './refusal.ts';
import { REFUSAL_HEADER } from './sockets.ts';

/** The limit of connections bounds the memory for bodies. Further clients get an error without the reason. */
const MAX_CONNECTIONS = 128;
/** A client that sends nothing for this long loses its connection. */
const IDLE_MS = 120_000;
/** This is more than HAProxy's buffer. */
const MAX_HEADER_BYTES = 96 * 1024;

export function createRefusalServer(): Server {
  let http: HttpServer | undefined;
  const server = createServer((connection) => {
    // The module is loaded at its first use, because most checkers never need its memory.
    http ??= process.getBuiltinModule('node:http').createServer({ maxHeaderSize: MAX_HEADER_BYTES }, refuse);
    http.setTimeout(IDLE_MS).emit('connection', connection);
  });
  server.maxConnections = MAX_CONNECTIONS;
  return server;
}

function refuse(request: IncomingMessage, response: ServerResponse): void {
  const [protocol, summary = '', text = ''] = String(request.headers[REFUSAL_HEADER]).split('.');
  const decode = (field: string): string => Buffer.from(field, 'base64').toString('latin1');
  let [start, end] = [Buffer.alloc(0), Buffer.alloc(0)];
  request.on('data', (chunk: Buffer) => {
    if (start.length < START_BYTES)
      start = Buffer.concat([start, chunk.subarray(0, START_BYTES - start.length)]);
    end = Buffer.concat([end, chunk.subarray(-END_BYTES)]).subarray(-END_BYTES);
  });
  request.on('end', () => {
    const { status, type, body } = buildRefusal({
      protocol: protocol as Protocol,
      lines: decode(text).trimEnd().split('\r\n'),
      summary: decode(summary),
      isGzip: request.headers['content-encoding'] === 'gzip',
      start,
      end,
    });
    response.writeHead(status, {
      'content-type': type,
      'content-length': body.length,
      'x-content-type-options': 'nosniff',
      // An idle connection would count against the limit.
      connection: 'close',
    });
    response.end(body);
  });
}
