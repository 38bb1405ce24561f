/** Runs the agent as a managed plugin of a lab host's dockerd instead of as a process. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { PLUGIN, PLUGIN_FOLDER } from './driver.ts';
import {
  createPlugin,
  disablePlugin,
  enablePlugin,
  pidOfPlugin,
  pluginAnswers,
  type PluginHost,
  setPlugin,
} from './managed-plugin.ts';
import { until } from './run.ts';

/** Converts flags to plugin settings: `--image-labels ignore` to `WEIR_IMAGE_LABELS=ignore`. */
function settingsOf(flags: string[]): string[] {
  const variable = (flag: string): string => `WEIR_${flag.slice(2).replaceAll('-', '_').toUpperCase()}`;
  return flags.flatMap((flag, at) => (flag.startsWith('--') ? [`${variable(flag)}=${flags[at + 1]}`] : []));
}

/** dockerd looks for the socket of a plugin that starts with this interval. It gives up one that ends in between. */
const CHECK_MS = 3000;

export class AgentPlugin {
  readonly #host: PluginHost;
  #settings: string[] | undefined;
  #pid = 0;
  #startedAt = 0;

  constructor(host: PluginHost) {
    this.#host = host;
  }

  get pid(): number {
    return this.#pid;
  }

  /** Installs the plugin if it is not installed with these flags. Otherwise waits until dockerd has started it. */
  async start(flags: string[]): Promise<this> {
    const settings = settingsOf(flags);
    if (!isDeepStrictEqual(settings, this.#settings)) await this.#install(settings);
    await pluginAnswers(this.#host);
    this.#pid = (await pidOfPlugin(this.#host)) ?? 0;
    this.#startedAt = Date.now();
    return this;
  }

  async #install(settings: string[]): Promise<void> {
    if (this.#settings !== undefined) {
      await pluginAnswers(this.#host); // dockerd cannot reliably disable a plugin that is starting
      await disablePlugin(this.#host);
      await this.#host.docker('plugin', 'rm', '-f', PLUGIN);
    }
    await createPlugin(this.#host, PLUGIN_FOLDER);
    if (settings.length > 0) await setPlugin(this.#host, ...settings);
    await enablePlugin(this.#host);
    this.#settings = settings;
  }

  /** Sends SIGKILL. Resolves when the process has ended. dockerd starts another one immediately. */
  async kill(): Promise<void> {
    await sleep(Math.max(0, this.#startedAt + CHECK_MS - Date.now()));
    const pid = await until('the plugin runs', () => pidOfPlugin(this.#host));
    process.kill(pid, 'SIGKILL');
    await until('the plugin is gone', async () => (await pidOfPlugin(this.#host)) !== pid);
  }

  /** Returns dockerd's log, which contains the output of plugins. */
  tail(lines = 60): string {
    const said = this.#host.dockerdLog(Infinity).split('\n');
    return said
      .filter((line) => line.includes(' plugin='))
      .slice(-lines)
      .join('\n');
  }
}
