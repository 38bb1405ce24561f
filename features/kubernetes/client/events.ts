/** Tells the authors of objects what is wrong with them, by Events. */
import { createHash } from 'node:crypto';
import { type ApiClient, ApiError } from './api.ts';

/** Limits the memory while the API server is away. */
const MAX_KEPT = 1_000;
const MAX_MESSAGE = 1_024;

export interface ObjectReference {
  apiVersion: string;
  kind: string;
  namespace?: string | undefined;
  name: string;
  uid: string;
}

export class Events {
  readonly #api: Pick<ApiClient, 'request'>;
  readonly #host: string | undefined;
  /** By name. */
  readonly #waiting = new Map<string, { namespace: string; event: object }>();
  readonly #sent = new Set<string>();

  constructor(api: Pick<ApiClient, 'request'>, host: string | undefined) {
    this.#api = api;
    this.#host = host;
  }

  /** Returns whether the warning is new. It has the same name on all nodes, so the server keeps only the first. */
  add(involvedObject: ObjectReference, reason: string, message: string): boolean {
    const { uid, namespace = 'default' } = involvedObject;
    const hash = createHash('sha256').update(`${uid} ${reason} ${message}`).digest('hex').slice(0, 16);
    const name = `weir.${hash}`;
    if (this.#sent.has(name) || this.#waiting.has(name) || this.#waiting.size >= MAX_KEPT) return false;
    const time = new Date().toISOString().replace(/\.\d+/, '');
    const event = {
      metadata: { name },
      type: 'Warning',
      involvedObject,
      reason,
      message: message.slice(0, MAX_MESSAGE),
      source: { component: 'weir', host: this.#host },
      firstTimestamp: time,
      lastTimestamp: time,
      count: 1,
    };
    this.#waiting.set(name, { namespace, event });
    return true;
  }

  /** Rejects if the server is away. An Event that it refuses is dropped: `weir status` has the same message. */
  async send(signal: AbortSignal): Promise<void> {
    for (const [name, { namespace, event }] of this.#waiting) {
      await this.#api
        .request('POST', `/api/v1/namespaces/${namespace}/events`, event, signal)
        .catch((error: unknown) => {
          if (!(error instanceof ApiError) || error.status >= 429) throw error;
        });
      this.#waiting.delete(name);
      if (this.#sent.size >= MAX_KEPT) this.#sent.clear();
      this.#sent.add(name);
    }
  }
}
