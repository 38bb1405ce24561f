/** The cookie with the token of a login. */
import { parseCookie } from 'cookie';
import type { CookieOptions, Request, Response } from 'express';
import type { api } from '../../../base/core/index.ts';

export class LoginCookie {
  readonly #name: string;
  readonly #options: CookieOptions;

  constructor(url: URL | undefined) {
    const [secure, path] = [url?.protocol === 'https:', url?.pathname ?? '/'];
    // Browsers accept a cookie with such a prefix only over TLS, and one with __Host- not from a sibling subdomain.
    const prefix = path === '/' ? '__Host-' : '__Secure-';
    this.#name = `${secure ? prefix : ''}weir-login`;
    // With Strict, some browsers hold the cookie back after a link from a notification.
    this.#options = { httpOnly: true, sameSite: 'lax', secure, path };
  }

  /** Returns the token, or undefined if the request has nothing that looks like one. */
  read(request: Request): string | undefined {
    return /^[\w-]{43}$/.exec(parseCookie(request.headers.cookie ?? '')[this.#name] ?? '')?.[0];
  }

  write(response: Response, { token, login }: api.PageSession): void {
    const maxAge = Date.parse(login.expires) - Date.parse(login.created);
    response.cookie(this.#name, token, { ...this.#options, maxAge });
  }

  clear(response: Response): void {
    response.clearCookie(this.#name, this.#options);
  }
}
