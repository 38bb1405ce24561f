/**
 * Keeps the values of secrets out of `weir observe` and the history. Both show "records" of the requests that weir's
 * proxy has seen, and a client may have put a secret anywhere in a request, such as its path. This file replaces each
 * such value in a record with `[secret]`.
 */
import type { Request } from '../../../policy/index.ts';
import type { RequestRecord } from '../engine.ts';

const HIDDEN = '[secret]';
/** Shorter values are not hidden. They occur in ordinary paths, where the gaps would reveal them. */
const MIN_LENGTH = 4;
/**
 * The number of values that stay hidden after their secret has changed or gone, because clients can still send them.
 */
const MAX_FORMER = 100;

export class HiddenValues {
  /** The current and former values, the oldest first. They are in lower case, because proxies write names that way. */
  #oldestFirst: string[] = [];
  /** The same values, the longest first, because one value can contain another. */
  #longestFirst: string[] = [];

  /** Sets the current values of all secrets. Each is also hidden in its percent-encoded form. */
  set(values: readonly string[]): void {
    const forms = values.flatMap((value) => [value, encodeURIComponent(value)]);
    const present = new Set(
      forms.filter(({ length }) => length >= MIN_LENGTH).map((form) => form.toLowerCase()),
    );
    this.#oldestFirst = [
      ...this.#oldestFirst.filter((value) => !present.has(value)).slice(-MAX_FORMER),
      ...present,
    ];
    this.#longestFirst = this.#oldestFirst.toSorted((a, b) => b.length - a.length);
  }

  hide(record: RequestRecord): RequestRecord {
    const { request, serverName } = record;
    if (
      this.#longestFirst.length === 0 ||
      !(this.#requestHasSecret(request) || this.#hasSecret(serverName ?? ''))
    )
      return record;
    return {
      ...record,
      request: this.#hideInRequest(request),
      ...(serverName !== undefined && { serverName: this.#hideInText(serverName) }),
    };
  }

  #requestHasSecret(request: Request): boolean {
    if (request.kind === 'tls') return this.#hasSecret(request.serverName);
    if (request.kind === 'kafka')
      return this.#hasSecret(request.clientID) || request.topics.some(this.#hasSecret);
    const { method, path, host, headers, body } = request;
    return (
      (body !== undefined && 'operations' in body && body.operations.some(this.#hasSecret)) ||
      this.#hasSecret(method) ||
      this.#hasSecret(path) ||
      this.#hasSecret(host) ||
      headers.some((header) => header.some(this.#hasSecret))
    );
  }

  readonly #hasSecret = (text: string): boolean => {
    const lower = text.toLowerCase();
    return this.#longestFirst.some((each) => each.length <= lower.length && lower.includes(each));
  };

  #hideInRequest(request: Request): Request {
    const hide = (text: string): string => this.#hideInText(text);
    if (request.kind === 'tls') return { ...request, serverName: hide(request.serverName) };
    if (request.kind === 'kafka')
      return { ...request, clientID: hide(request.clientID), topics: request.topics.map(hide) };
    const { method, path, host, headers, body } = request;
    return {
      ...request,
      ...(body && 'operations' in body && { body: { ...body, operations: body.operations.map(hide) } }),
      method: hide(method),
      path: hide(path),
      host: hide(host),
      headers: headers.map(([name, value]) => [hide(name), hide(value)]),
    };
  }

  /** Replaces each value in a text, ignoring case. The parts between its occurrences are searched for the other values. */
  #hideInText(text: string): string {
    const lower = text.toLowerCase();
    const value = this.#longestFirst.find((each) => lower.includes(each));
    if (value === undefined) return text;
    // Outside ASCII, lower case can change the length. The positions then fit only the lower-case text.
    const whole = lower.length === text.length ? text : lower;
    let at = 0;
    const parts = lower.split(value).map(({ length }) => {
      const part = whole.slice(at, at + length);
      at += length + value.length;
      return this.#hideInText(part);
    });
    return parts.join(HIDDEN);
  }
}
