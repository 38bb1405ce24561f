/** The app on the plugin socket: activation, the network driver and the IPAM driver. */
import express, { type Express, type Router } from 'express';
import { type Log, PLUGIN_CONTENT_TYPE, pluginHandler } from '../../base/core/index.ts';

export interface PluginAppOptions {
  networkDriver: Router;
  ipamDriver: Router;
  /** Called when a new dockerd has started, before its first request. dockerd does not activate managed plugins. */
  onActivate?: () => Promise<void>;
  log: Log;
}

/**
 * Creates the app. Serve it with one request per connection: if dockerd reuses a connection that is being closed, it
 * repeats the call without its body.
 */
export function createPluginApp({ networkDriver, ipamDriver, onActivate, log }: PluginAppOptions): Express {
  const app = express();
  app.disable('x-powered-by');
  app.disable('etag');
  const run = async (): Promise<object> => {
    await onActivate?.();
    return { Implements: ['NetworkDriver', 'IpamDriver'] };
  };
  app.post('/Plugin.Activate', pluginHandler({ name: 'Plugin.Activate', bodyless: true, run }, { log }));
  app.use(networkDriver);
  app.use(ipamDriver);
  app.use((request, response) => {
    const text = `${request.method} ${request.path.slice(0, 100)} is not a call of the plugin protocol [NOT_FOUND]`;
    response
      .status(404)
      .set('Content-Type', PLUGIN_CONTENT_TYPE)
      .end(JSON.stringify({ Err: text, Error: text }));
  });
  return app;
}
