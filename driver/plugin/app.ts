/**
 * dockerd calls a plugin by HTTP on one Unix socket, and weir is two drivers: one for networks and one for addresses
 * (IPAM). This file combines both into one request handler. It also answers dockerd's handshake, `Plugin.Activate`,
 * with the names of the two interfaces.
 */
import type { RequestListener } from 'node:http';
import { type Log, type PluginDriver, pluginDriver, pluginListener } from '../../base/core/index.ts';

export interface PluginAppOptions {
  networkDriver: PluginDriver;
  ipamDriver: PluginDriver;
  /**
   * Called at the handshake, so when a new dockerd has started, before its first request. It never runs if weir was
   * installed with `docker plugin install`, because dockerd sends no handshake to such a "managed" plugin.
   */
  onActivate?: () => Promise<void>;
  log: Log;
}

/**
 * Creates the request handler. Serve it with one request per connection: if dockerd reuses a connection that is being
 * closed, it repeats the call without its body.
 */
export function createPluginApp({
  networkDriver,
  ipamDriver,
  onActivate,
  log,
}: PluginAppOptions): RequestListener {
  const run = async (): Promise<object> => {
    await onActivate?.();
    return { Implements: ['NetworkDriver', 'IpamDriver'] };
  };
  const activation = pluginDriver([{ name: 'Plugin.Activate', bodyless: true, run }], { log });
  return pluginListener(activation, networkDriver, ipamDriver);
}
