/**
 * Reports why weir cannot serve a Kubernetes Service as it is written, for example because another Service has its
 * address. The Service's author sees that as a Kubernetes Event, and the host's operator in the log and in
 * `weir status`.
 */
import type { Log } from '../../../base/core/index.ts';
import type { View } from '../client/view.ts';
import type { Service } from './kinds.ts';

/** The number of Services that `weir status` shows, and of reasons for each. */
const SHOWN = 3;

export interface ProblemsOptions {
  /** Undefined on a host that may not post Events. */
  view: Pick<View, 'event'> | undefined;
  /** The `reason` of the Events, such as `ServiceNotInForce`. */
  reason: string;
  log: Log;
}

function firstFew(texts: readonly string[]): string[] {
  return texts.length > SHOWN ? [...texts.slice(0, SHOWN), `${texts.length - SHOWN} more`] : [...texts];
}

export class Problems {
  readonly #options: ProblemsOptions;
  readonly #byService = new Map<string, string>();

  constructor(options: ProblemsOptions) {
    this.#options = options;
  }

  /** Replaces the problems of a Service. `service` is undefined if it was deleted. */
  set(key: string, service: Service | undefined, problems: readonly string[]): void {
    if (service === undefined || problems.length === 0) return void this.#byService.delete(key);
    const { view, reason, log } = this.#options;
    const message = firstFew([...new Set(problems)]).join('; ');
    const [namespace, name = ''] = key.split('/');
    view?.event({ apiVersion: 'v1', kind: 'Service', namespace, name, uid: service.uid }, reason, message);
    if (this.#byService.get(key) !== message)
      log.warn('a Service is not completely in force', { service: key, reason: message });
    this.#byService.set(key, message);
  }

  list(): string[] {
    return firstFew(Array.from(this.#byService, ([key, message]) => `Service ${key}: ${message}`));
  }
}
