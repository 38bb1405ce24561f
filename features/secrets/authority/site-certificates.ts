/** The certificates that one root has signed for names. */
import { BugError } from '../../../base/core/index.ts';
import type { Clock } from '../../../base/core/index.ts';
import { loadServerIssuer } from '../../../cluster/index.ts';
import type { ServerIssuer } from '../../../cluster/index.ts';
import type { Root } from './root.ts';

const DAY_MS = 86_400_000;
/** For clients whose clock is behind. */
const SLACK_MS = 2 * DAY_MS;
/** The proxy has no new certificates while the agent is stopped: for at least eleven months, it needs none. */
const VALID_MS = 365 * DAY_MS;
const RENEWED_MS = 30 * DAY_MS;
/** With a pattern in its rules, a container chooses the names. */
const MAX_NAMES = 8192;
const NAME = /^[\w*.:-]{1,253}$/;

interface Issued {
  time: number;
  text: Promise<string>;
}

export class SiteCertificates {
  readonly #root: Root;
  readonly #clock: Clock;
  /** The one that was asked for last is at the end. */
  readonly #issued = new Map<string, Issued>();
  #issuer: Promise<ServerIssuer> | undefined;

  constructor(root: Root, clock: Clock) {
    this.#root = root;
    this.#clock = clock;
  }

  /** Resolves to the same text for a name until `dropOld` drops it. */
  get(name: string): Promise<string> {
    const time = this.#clock.now();
    const issued = this.#issued.get(name) ?? { time, text: this.#issue(name, time) };
    this.#issued.delete(name);
    this.#issued.set(name, issued);
    const [oldest = name] = this.#issued.keys();
    if (this.#issued.size > MAX_NAMES) this.#issued.delete(oldest);
    return issued.text;
  }

  /** Drops certificates that are due for renewal, or from the future because the clock was set. True if there was one. */
  dropOld(): boolean {
    const now = this.#clock.now();
    const old = [...this.#issued].filter(([, { time }]) => now > time + RENEWED_MS || now < time - DAY_MS);
    for (const [name] of old) this.#issued.delete(name);
    return old.length > 0;
  }

  async #issue(name: string, time: number): Promise<string> {
    if (!NAME.test(name)) throw new BugError(`${JSON.stringify(name)} is no name for a certificate`);
    this.#issuer ??= loadServerIssuer().then((issuers) => issuers.of(this.#root));
    const validity = { notBefore: new Date(time - SLACK_MS), notAfter: new Date(time + VALID_MS) };
    const { certificate, key } = await (await this.#issuer).createServerPair(name, validity);
    return certificate + this.#root.link + key;
  }
}
