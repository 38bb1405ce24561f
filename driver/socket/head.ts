/**
 * Reads and writes the heads (first line and headers) of HTTP/1 messages, for weir's proxy of Docker's API (proxy.ts).
 * The proxy needs only the head to choose between answering a call itself and passing it on. It passes the rest as raw
 * bytes, so that streams such as `docker attach` work unchanged.
 */
import type { Socket } from 'node:net';
import { http } from '../../base/core/index.ts';

/** dockerd refuses longer heads. */
const MAX_HEAD_BYTES = 1 << 20;

export interface RequestHead {
  method: string;
  /** Path and query. */
  target: string;
  /** The headers as a flat list: name, value, name, value. */
  headers: string[];
}

/** A complete response. */
export interface Answer {
  status: number;
  /** The headers as a flat list: name, value, name, value. */
  headers: string[];
  body: Buffer;
}

/**
 * Reads up to the first empty line, and leaves the rest in the socket. Returns all that it has read if the socket ends
 * before, or if the head is too long. The text has one character for each byte.
 */
export function readHead(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    let text = '';
    const finish = (length = text.length): void => {
      socket.off('readable', read).off('end', finish).off('close', giveUp);
      if (length < text.length) socket.unshift(Buffer.from(text.slice(length), 'latin1'));
      resolve(text.slice(0, length));
    };
    const giveUp = (): void => finish();
    const read = (): void => {
      for (let chunk: Buffer | null; (chunk = socket.read() as Buffer | null) !== null;) {
        text += chunk.toString('latin1');
        const end = /\n\r?\n/.exec(text);
        if (end !== null) return finish(end.index + end[0].length);
        if (text.length > MAX_HEAD_BYTES) return finish();
      }
    };
    if (!socket.readable) return finish();
    socket.on('readable', read).on('end', finish).on('close', giveUp);
  });
}

/** Returns undefined if the text is not the complete head of an HTTP/1 request. */
export function parseRequest(head: string): RequestHead | undefined {
  const [first = '', ...lines] = head.split(/\r?\n/);
  const [, method, target] = /^([A-Z]+) (\S+) HTTP\/1\.[01]$/.exec(first) ?? [];
  if (method === undefined || target === undefined || !/\n\r?\n$/.test(head)) return undefined;
  const fields = lines.slice(0, -2).map((line) => /^([^\s:]+):(.*)$/.exec(line));
  if (!fields.every((field) => field !== null)) return undefined;
  return { method, target, headers: fields.flatMap(([, name = '', value = '']) => [name, value.trim()]) };
}

/** Returns the status of a response; undefined if the text is not the head of one. */
export function responseStatus(head: string): number | undefined {
  const [, status] = /^HTTP\/1\.[01] (\d{3})/.exec(head) ?? [];
  return status === undefined ? undefined : Number(status);
}

/** Returns the head of a response with `Connection: close`. */
export function closing(head: string): string {
  return head.replace(/^connection:.*\r\n/gim, '').replace(/\r\n\r\n$/, '\r\nConnection: close\r\n\r\n');
}

/** Removes the headers that describe the connection or the encoding of the body. */
export function endToEnd(headers: readonly string[]): string[] {
  const dropped = /^(connection|keep-alive|content-length|transfer-encoding|accept-encoding)$/i;
  return headers.filter((_, at) => !dropped.test(headers[at - (at % 2)] ?? ''));
}

/** Serializes a response with `Connection: close`, because the proxy serves one call on each connection. */
export function formatAnswer({ status, headers, body }: Answer): Buffer {
  const all = [...endToEnd(headers), 'Content-Length', String(body.length), 'Connection', 'close'];
  const fields = all.map((text, at) => (at % 2 === 0 ? `${text}: ` : `${text}\r\n`)).join('');
  const head = `HTTP/1.1 ${status} ${http.STATUS_CODES[status] ?? ''}\r\n${fields}\r\n`;
  return Buffer.concat([Buffer.from(head, 'latin1'), body]);
}
