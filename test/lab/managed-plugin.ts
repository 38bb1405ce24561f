/** Installs and controls weir as a managed plugin of a lab host's dockerd. */
import { join } from 'node:path';
import type { api } from '../../base/core/index.ts';
import { callApi } from './api.ts';
import { PLUGIN } from './driver.ts';
import type { LabNamespace } from './namespace.ts';
import { run, until } from './run.ts';

/** What a plugin needs of a lab host. */
export interface PluginHost {
  machine: LabNamespace;
  run(command: string[]): Promise<string>;
  docker(...args: string[]): Promise<unknown>;
  dockerdLog(lines: number): string;
}

/** dockerd kills a plugin that does not stop within ten seconds. */
const END_MS = 30_000;

/** Creates a plugin from a folder of scripts/plugin-build without enabling it. */
export async function createPlugin(host: PluginHost, folder: string): Promise<void> {
  await host.docker('plugin', 'create', PLUGIN, folder);
  await placeState(host);
}

/**
 * Mounts the folders of the lab host for the plugin. They are separate mounts, which a bind mount of their parent does
 * not include.
 */
export async function placeState(host: PluginHost): Promise<void> {
  await setPlugin(host, `state.source=${join(host.machine.folder, 'var/lib')}`);
}

export async function setPlugin(host: PluginHost, ...settings: string[]): Promise<void> {
  await host.docker('plugin', 'set', PLUGIN, ...settings);
}

export async function enablePlugin(host: PluginHost): Promise<void> {
  await host.docker('plugin', 'enable', PLUGIN);
  await pluginAnswers(host);
}

/** Disables the plugin, even if networks and containers use it. */
export async function disablePlugin(host: PluginHost): Promise<void> {
  await host.docker('plugin', 'disable', '-f', PLUGIN);
  await until('the plugin has ended', async () => (await pidOfPlugin(host)) === undefined, END_MS);
}

/** Waits for the plugin's API at the default path of `weir` on the host. */
export function pluginAnswers(host: PluginHost): Promise<api.Status> {
  return until('the plugin answers', () => callApi<api.Status>(host, '/v1/status').catch(() => undefined));
}

/** Returns the process ID of the agent, as seen from this machine; undefined if it is not running. */
export async function pidOfPlugin(host: PluginHost): Promise<number | undefined> {
  const namespace = await host.run(['readlink', '/proc/self/ns/net']);
  const find = `for pid in $(pgrep -f '^/usr/bin/node .*/opt/weir/bin/weir agent'); do
    [[ $(readlink /proc/$pid/ns/net) == '${namespace}' ]] && echo $pid; done; true`;
  const [pid] = (await run(['bash', '-c', find])).split('\n').filter(Boolean).map(Number);
  return pid;
}
