/** The app on the plugin socket: activation, the network driver and the IPAM driver. */
import type { RequestListener } from 'node:http';
import { type Log, type PluginDriver, pluginDriver, pluginListener } from '../../base/core/index.ts';

export interface PluginAppOptions {
  networkDriver: PluginDriver;
  ipamDriver: PluginDriver;
  /** Called when a new dockerd has started, before its first request. dockerd does not activate managed plugins. */
  onActivate?: () => Promise<void>;
  log: Log;
}

/**
 * Creates the app. Serve it with one request per connection: if dockerd reuses a connection that is being closed, it
 * repeats the call without its body.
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
