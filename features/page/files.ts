/** Serves the static files of the page. They are the same on all hosts, so they need no login. */
import { readFile } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';
// past the index: it would load the log
import { installedPath } from '../../base/core/installation.ts';
import { send } from './responses.ts';

/** scripts/package.d/runtime-files finds the files by these calls. */
const INDEX = { path: installedPath('dist/page/index.html'), type: 'text/html' };
const FILES = new Map([
  ['', INDEX],
  ['index.html', INDEX],
  ['app.js', { path: installedPath('dist/page/app.js'), type: 'text/javascript' }],
  ['style.css', { path: installedPath('dist/page/style.css'), type: 'text/css' }],
  ['licenses.txt', { path: installedPath('dist/page/licenses.txt'), type: 'text/plain' }],
]);

/**
 * Sends the file with this name. Resolves to false, and sends nothing, if there is none.
 *
 * `prefix` becomes the base of the page's relative URLs. A proxy that strips the prefix sends `/weir` and `/weir/` as the
 * same request, so the server cannot redirect the first, from which relative URLs would lead out of the prefix.
 */
export async function sendFile(response: ServerResponse, name: string, prefix = '/'): Promise<boolean> {
  const file = FILES.get(name);
  if (file === undefined) return false;
  const content = await readFile(file.path);
  const needsBase = file === INDEX && prefix !== '/';
  const body = needsBase ? String(content).replace('<head>', `<head><base href="${prefix}" />`) : content;
  send(response, 200, body, file.type);
  return true;
}
