/** A real server of Hubble's API in a temporary folder, and gRPC clients for it. */
import { join } from 'node:path';
import { Readable } from 'node:stream';
import type { TestContext } from 'node:test';
import { Client, type ClientReadableStream, credentials } from '@grpc/grpc-js';
import { temporaryFolder } from '../base/core/folder.test-support.ts';
import { type api, silentLog } from '../base/core/index.ts';
import type { FlowSource } from './flow-source.ts';
import type { Message } from './hubble/flow.ts';
import { loadServices } from './hubble/protocol.ts';
import { HubbleServer } from './hubble/server.ts';

const { observer, health } = loadServices();
const METHODS = { ...observer, ...health };

export interface HubbleClient {
  call(name: string, request?: Message): Promise<Message>;
  /** A Buffer is sent as it is. */
  flows(request: Message | Buffer): ClientReadableStream<Message>;
}

export function connect(
  t: TestContext,
  address: string,
  access = credentials.createInsecure(),
): HubbleClient {
  const client = new Client(address, access, { 'grpc.enable_http_proxy': 0 });
  t.after(() => client.close());
  return {
    call: (name, request = {}) =>
      new Promise((resolve, reject) => {
        const { path, requestSerialize, responseDeserialize } = METHODS[name]!;
        client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error, response) =>
          error ? reject(error) : resolve(response as Message),
        );
      }),
    flows: (request) => {
      const { path, requestSerialize, responseDeserialize } = METHODS['GetFlows']!;
      const bytes = Buffer.isBuffer(request) ? request : requestSerialize(request);
      return client.makeServerStreamRequest(path, () => bytes, responseDeserialize as () => Message, request);
    },
  };
}

export async function serve(
  t: TestContext,
  source: FlowSource,
  path = join(temporaryFolder(), 'hubble.sock'),
): Promise<HubbleClient & { server: HubbleServer }> {
  const server = new HubbleServer(source, silentLog);
  t.after(() => server.close());
  await server.listenOnSocket(path);
  return { server, ...connect(t, `unix://${path}`) };
}

/** Returns a source that answers each query with the same records. */
export function fixedSource(records: api.FlowRecord[] = [], hosts: api.FlowHost[] = []): FlowSource {
  return { observe: () => Readable.from([records]), hosts: () => Promise.resolve(hosts) };
}
