/** Answers Hubble's calls on connections that others have accepted. Loads gRPC, so import it only when it is needed. */
import { type EventEmitter, once } from 'node:events';
import type { Duplex } from 'node:stream';
import { type handleUnaryCall, Server, ServerCredentials, status } from '@grpc/grpc-js';
import type { ServerWritableStream, ServiceDefinition } from '@grpc/grpc-js';
import { describeError, UserError } from '../../base/core/index.ts';
import type { FlowSource } from '../flow-source.ts';
import type { Message } from './flow.ts';
import { loadServices } from './protocol.ts';
import { type FlowsRequest, parseFlowsRequest, refusal } from './request.ts';
import { namespaceList, nodeList, recordResponse, serverStatus } from './responses.ts';

export interface GrpcServer {
  accept(connection: Duplex): void;
  close(): void;
}

const HEALTHY_SERVICES = new Set(['', 'hubble.server.Observer', 'observer.Observer']);
const OPTIONS = {
  'grpc.enable_channelz': 0,
  'grpc.max_concurrent_streams': 100,
  'grpc.max_receive_message_length': 64 * 1024,
};

type CheckedRequest = FlowsRequest & { hasUnknownFields: boolean };

function toGrpcError(error: unknown): { code: status; details: string } {
  const code = error instanceof UserError ? status.INVALID_ARGUMENT : status.INTERNAL;
  return { code, details: describeError(error) };
}

/** Returns a signal that aborts when the call is over for any reason. */
function abortSignal(call: EventEmitter): AbortSignal {
  const controller = new AbortController();
  call.once('cancelled', () => controller.abort());
  return controller.signal;
}

function unary(answer: (signal: AbortSignal) => Promise<Message>): handleUnaryCall<unknown, Message> {
  return (call, respond) => {
    answer(abortSignal(call)).then(
      (response) => respond(null, response),
      (error: unknown) => respond(toGrpcError(error)),
    );
  };
}

async function sendFlows(
  source: FlowSource,
  call: ServerWritableStream<CheckedRequest, Message>,
): Promise<void> {
  const signal = abortSignal(call);
  try {
    const query = parseFlowsRequest(call.request);
    if (call.request.hasUnknownFields)
      throw refusal('the request has a filter or option that weir does not know');
    for await (const records of source.observe(query, signal)) {
      for (const record of records)
        if (!call.write(recordResponse(record))) await once(call, 'drain', { signal });
    }
    call.end();
  } catch (error) {
    if (!signal.aborted) call.emit('error', toGrpcError(error));
  }
}

const checkHealth: handleUnaryCall<{ service?: string }, Message> = ({ request }, respond) => {
  if (HEALTHY_SERVICES.has(request.service ?? '')) respond(null, { status: 'SERVING' });
  else respond({ code: status.NOT_FOUND, details: 'unknown service' });
};

/** The decoder skips fields that it does not know, such as a filter of a newer client. The request is shorter without them. */
function noticeUnknownFields(observer: ServiceDefinition): ServiceDefinition {
  const method = observer['GetFlows']!;
  const requestDeserialize = (bytes: Buffer): CheckedRequest => {
    const request = method.requestDeserialize(bytes) as FlowsRequest;
    return { ...request, hasUnknownFields: method.requestSerialize(request).length < bytes.length };
  };
  return { ...observer, GetFlows: { ...method, requestDeserialize } };
}

export function createGrpcServer(source: FlowSource): GrpcServer {
  const { observer, health } = loadServices();
  const server = new Server(OPTIONS);
  server.addService(health, { Check: checkHealth });
  server.addService(noticeUnknownFields(observer), {
    GetFlows: (call: ServerWritableStream<CheckedRequest, Message>) => void sendFlows(source, call),
    ServerStatus: unary(() => serverStatus(source)),
    GetNodes: unary(() => nodeList(source)),
    GetNamespaces: unary((signal) => namespaceList(source, signal)),
  });
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure()); // TLS ends at the listener
  return {
    accept: (connection) => injector.injectConnection(connection),
    close: () => server.forceShutdown(),
  };
}
