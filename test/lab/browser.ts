/** Runs `weir ui` for an agent's socket, and shows its page in this machine's Chromium. */
import { once } from 'node:events';
import type { Page } from 'playwright-core';
import { findBrowser } from '../support/programs.ts';
import { WEIR } from './host.ts';
import { background, exitCode } from './run.ts';

export interface Visit extends AsyncDisposable {
  /** The address that `weir ui` has printed. It is not opened yet. */
  url: string;
  page: Page;
  /** Exceptions of the page and violations of its Content-Security-Policy. */
  errors: string[];
}

export async function visit(socket: string, viewport = { width: 1440, height: 800 }): Promise<Visit> {
  const { chromium } = await import('playwright-core');
  const server = background([WEIR, '-H', socket, 'ui']);
  const ended = exitCode(server);
  const [printed] = await Promise.race([once(server.stdout!, 'data'), ended.then(() => [])]);
  if (printed === undefined) throw new Error(`weir ui has ended: ${String(server.stderr?.read())}`);
  const browser = await chromium.launch({ executablePath: findBrowser() ?? 'chromium' });
  const page = await browser.newPage({ viewport });
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => {
    if (message.text().includes('Content Security Policy')) errors.push(message.text());
  });
  const dispose = async (): Promise<void> => {
    await browser.close();
    server.kill();
    await ended;
  };
  return { url: String(printed).trim(), page, errors, [Symbol.asyncDispose]: dispose };
}
