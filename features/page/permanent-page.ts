/** Keeps the page's server running while `page-listen` and a password are set, and describes its state. */
import type { RequestListener } from 'node:http';
import {
  type api,
  describeError,
  KeyedLock,
  monotonicClock,
  type Supervisor,
  type Task,
} from '../../base/core/index.ts';
import type { ListenAddress } from '../../base/feature/index.ts';
import { LOGIN_FILE } from './login-file.ts';
import type { Logins } from './logins.ts';
import { listenText, runServer } from './server-process.ts';
import type { PageConfig } from './settings.ts';

const MAX_RETRY_MS = 10_000;
/** The time for which the status warns after a crash. */
const WARN_MS = 600_000;

interface Options {
  config: PageConfig;
  /** The folder for the socket on which the server calls the agent. */
  folder: string;
  logins: Pick<Logins, 'hasPassword' | 'isDamaged' | 'list'>;
  supervisor: Supervisor;
  /** Returns the handler for the server's calls. */
  createApi: () => RequestListener;
  isManagedPlugin: boolean;
}

export class PermanentPage {
  readonly #options: Options;
  readonly #lock = new KeyedLock();
  #api: RequestListener | undefined;
  #task: Task | undefined;
  #isClosed = false;
  #isReady = false;
  /** Why the server does not run. */
  #problem: string | undefined;
  #crash: { reason: string; at: number } | undefined;
  /** Resolves when the server has first become ready, or has failed to. */
  #started: Promise<void> | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Starts or stops the server, as the passwords require. Resolves when it has stopped, and does not wait for a start. */
  async update(): Promise<void> {
    using _ = await this.#lock.hold('server');
    const {
      config: { pageListen },
      logins,
      isManagedPlugin,
    } = this.#options;
    if (pageListen !== undefined && logins.hasPassword && !isManagedPlugin && !this.#isClosed) {
      this.#task ??= this.#start(pageListen);
      return;
    }
    await this.#task?.stop();
    [this.#task, this.#problem, this.#crash] = [undefined, undefined, undefined];
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.update();
  }

  /** Resolves to one line on where the page is served, or why it is not. It waits for a server that is starting. */
  async describe(): Promise<string> {
    await this.#started;
    return (
      this.status()?.message ??
      'the page is off: set page-listen in /etc/weir/weir.yaml, and restart the agent'
    );
  }

  status(): api.Component | undefined {
    const {
      config: { pageListen, pageUrl },
      logins,
    } = this.#options;
    if (pageListen === undefined) return undefined;
    const problem = this.#obstacle() ?? this.#problem;
    if (problem !== undefined) return { state: 'warning', message: `the page is not served: ${problem}` };
    const place = `${listenText(pageListen)}${pageUrl === undefined ? '' : ` for ${pageUrl}`}`;
    const message = `the page ${this.#isReady ? 'is served' : 'starts'} on ${place}`;
    const details = { logins: logins.list().length };
    if (this.#crash === undefined || monotonicClock.now() - this.#crash.at > WARN_MS)
      return { state: 'ok', message, details };
    return { state: 'warning', message: `${message}, after a restart: ${this.#crash.reason}`, details };
  }

  /** Returns why the server must not start. */
  #obstacle(): string | undefined {
    const { logins, isManagedPlugin } = this.#options;
    if (isManagedPlugin)
      return "the managed plugin does not support page-listen (install weir's package, or run weir ui)";
    if (logins.isDamaged) return `${LOGIN_FILE} is damaged (run weir ui password)`;
    return logins.hasPassword ? undefined : 'it needs a login (run weir ui password)';
  }

  #start(listen: ListenAddress): Task {
    const { config, folder, supervisor, createApi } = this.#options;
    const server = {
      listen,
      folder,
      api: (this.#api ??= createApi()),
      settings: { url: config.pageUrl, proxies: config.pageProxies },
    };
    let settle: () => void;
    const started = new Promise<void>((resolve) => (settle = resolve));
    const run = async (signal: AbortSignal, works: () => void): Promise<void> => {
      const onReady = (): void => {
        [this.#isReady, this.#problem] = [true, undefined];
        works();
        settle();
      };
      try {
        await runServer({ ...server, onReady }, signal);
      } catch (error) {
        this.#problem = describeError(error);
        if (this.#isReady) this.#crash = { reason: this.#problem, at: monotonicClock.now() };
        throw error;
      } finally {
        this.#isReady = false;
        settle();
      }
    };
    this.#started = started;
    const task = supervisor.start({ name: 'serve the web page', maxRetryMs: MAX_RETRY_MS, run });
    return { wake: () => task.wake(), stop: () => task.stop().then(settle) };
  }
}
