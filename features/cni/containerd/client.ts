/**
 * A gRPC client for containerd. A CNI call does not contain the container's labels, so the agent reads them, and those
 * of the image, from containerd. Importing this file loads the gRPC library, so import it only when it is needed, as
 * connect.ts does.
 */
import { Client, credentials, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { fromJSON, type ServiceDefinition } from '@grpc/proto-loader';
import { CRI_STATUS, DEFINITION } from './messages.ts';
import type { Calls, ContainerMessage, Containerd, ImageMessage } from './messages.ts';

const OPTIONS = {
  'grpc.enable_channelz': 0,
  'grpc.enable_http_proxy': 0,
  // a shared connection would delay reconnecting to a containerd that was down
  'grpc.use_local_subchannel_pool': 1,
};
const METHODS = fromJSON(DEFINITION, { longs: Number, defaults: true })['Api'] as ServiceDefinition;

export class ContainerdClient implements Containerd {
  readonly #client: Client;
  readonly #deadline: number;
  #events: { cancel(): void } | undefined;

  /** All calls together get `ms` milliseconds. */
  constructor(socket: string, ms: number) {
    this.#client = new Client(`unix:${socket}`, credentials.createInsecure(), OPTIONS);
    this.#deadline = Date.now() + ms;
  }

  async container(namespace: string, id: string): Promise<ContainerMessage | undefined> {
    return (await this.#call(namespace, 'containers.v1.Containers/Get', { name: id }))?.[0]?.container;
  }

  async list(namespace: string, filter: string): Promise<ContainerMessage[]> {
    const answers = await this.#call(namespace, 'containers.v1.Containers/List', { filters: [filter] });
    return answers?.[0]?.containers ?? [];
  }

  async extend(namespace: string, id: string, name: string, value: Buffer): Promise<void> {
    await this.#call(namespace, 'containers.v1.Containers/Update', {
      container: { id, extensions: { [name]: { typeUrl: name, value } } },
      mask: { paths: [`extensions.${name}`] },
    });
  }

  async image(namespace: string, name: string): Promise<ImageMessage | undefined> {
    return (await this.#call(namespace, 'images.v1.Images/Get', { name }))?.[0]?.image;
  }

  async content(namespace: string, digest: string, size: number): Promise<Buffer | undefined> {
    const parts = await this.#call(namespace, 'content.v1.Content/Read', { digest, size });
    return parts && Buffer.concat(parts.map(({ data }) => data));
  }

  /** Returns the details in the status of its CRI, each as JSON. */
  async criInfo(): Promise<Record<string, string>> {
    return (await this.#call('k8s.io', CRI_STATUS, { verbose: true }))?.[0]?.info ?? {};
  }

  /** Calls `onEvent` when a container of any namespace is created, changed or deleted, and `onEnd` when the stream ends. */
  watch(onEvent: () => void, onEnd: () => void): void {
    const name = 'events.v1.Events/Subscribe';
    const { requestSerialize, responseDeserialize } = METHODS[name]!;
    const request = { filters: ['topic~="^/containers/"'] };
    this.#events = this.#client
      .makeServerStreamRequest(`/containerd.services.${name}`, requestSerialize, responseDeserialize, request)
      .on('data', onEvent)
      .on('error', () => {}) // the status follows
      .on('status', onEnd);
  }

  close(): void {
    this.#events?.cancel();
    this.#client.close();
  }

  /**
   * Makes a call as a stream, since gRPC sends a single response as a stream of one. Resolves to undefined for
   * NOT_FOUND.
   */
  #call<Name extends keyof Calls>(
    namespace: string,
    name: Name,
    request: Calls[Name]['request'],
  ): Promise<Calls[Name]['answer'][] | undefined> {
    const { requestSerialize, responseDeserialize } = METHODS[name]!;
    const metadata = new Metadata();
    metadata.set('containerd-namespace', namespace);
    const path = name === CRI_STATUS ? `/${name}` : `/containerd.services.${name}`;
    const options = { deadline: this.#deadline };
    const answers: Calls[Name]['answer'][] = [];
    return new Promise((resolve, reject) => {
      this.#client
        .makeServerStreamRequest(path, requestSerialize, responseDeserialize, request, metadata, options)
        .on('data', (answer: Calls[Name]['answer']) => answers.push(answer))
        .on('error', (error: ServiceError) =>
          error.code === status.NOT_FOUND ? resolve(undefined) : reject(new Error(errorReason(error))),
        )
        .on('end', () => resolve(answers));
    });
  }
}

function errorReason({ code, details }: ServiceError): string {
  if (code === status.DEADLINE_EXCEEDED) return 'it does not answer in time';
  return code === status.UNAVAILABLE ? (/connect E[A-Z]+/.exec(details)?.[0] ?? details) : details;
}
