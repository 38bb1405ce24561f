/**
 * The routes that the agent serves to the page's server, on a socket of its own. That server parses requests from the
 * network, so the agent does not trust it: each call must carry the token of a login whose role allows it.
 */
import type { ServerResponse } from 'node:http';
import {
  type api,
  type AuditChange,
  badRequest,
  type Call,
  type Log,
  type OperationId,
  type Routes,
  tryAddress,
} from '../../base/core/index.ts';
import type { AuditLog } from '../../base/feature/index.ts';
import { loginRequired, type Logins } from './logins.ts';
import { CHANGE_OPERATIONS, forbidden, READ_OPERATIONS, restrictCall } from './operations.ts';
import { CLIENT_HEADER, TOKEN_HEADER } from './server/protocol.ts';

/** The time between the checks whether the login of an open stream has expired. */
const EXPIRY_MS = 10_000;

export interface GateOptions {
  logins: Logins;
  auditLog: Pick<AuditLog, 'write'>;
  log: Log;
  /**
   * Whether a login is valid only from the address that made it. Without TLS, a browser sends the cookie to every port of
   * the host, also to one that a container has published, and that container must not be able to use it.
   */
  bindsAddress: boolean;
}

interface Visitor {
  login: api.PageLogin;
  client: string;
}

type Route = (call: Call) => unknown;
type Request = Pick<Call, 'request'>;

function clientAddress({ request }: Request): string {
  const client = tryAddress(String(request.headers[CLIENT_HEADER]));
  if (client === undefined)
    throw badRequest("the client's address is not valid", "check the proxy's X-Forwarded-For");
  return client;
}

export class Gate {
  readonly #options: GateOptions;
  /** The open streams of flows, with the IDs of their logins. */
  readonly #streams = new Map<ServerResponse, string>();

  constructor(options: GateOptions) {
    this.#options = options;
    options.logins.onChange.add(() => this.#endStreamsWithoutLogin());
  }

  /** Returns the routes for the page's server. `all` are those of the whole API. */
  routes(all: Routes): Routes {
    const guarded = [...READ_OPERATIONS, ...CHANGE_OPERATIONS].flatMap((operation) => {
      const route = all[operation] as Route | undefined;
      return route === undefined
        ? []
        : [[operation, (call: Call) => route(this.#admit(operation, call))] as const];
    });
    return {
      ...Object.fromEntries(guarded),
      getPageSession: (call) => this.#identify(call).login,
      openPageSession: (call) => this.#logIn(call),
      closePageSession: async (call) => {
        const visitor = this.#identify(call);
        await this.#options.logins.end(visitor.login.id);
        this.#audit(visitor, { event: 'page.logout', logins: [visitor.login.id] });
        return visitor.login;
      },
    };
  }

  #identify(call: Request): Visitor {
    const login = this.#options.logins.find(String(call.request.headers[TOKEN_HEADER]));
    if (login === undefined) throw loginRequired('log in first');
    const client = clientAddress(call);
    if (this.#options.bindsAddress && client !== login.client)
      throw loginRequired('log in again from this address');
    return { login, client };
  }

  /** Returns the call with the page as its origin. Throws if its login may not make it. */
  #admit(operation: OperationId, call: Call): Call {
    const visitor = this.#identify(call);
    const { login, client } = visitor;
    if (login.role !== 'admin' && CHANGE_OPERATIONS.includes(operation))
      throw forbidden('this login is read-only', 'log in with the other password');
    if (operation === 'flows') this.#watchStream(call.response, login);
    return {
      ...restrictCall(operation, call),
      user: `page (login ${login.id} from ${client})`,
      audit: (change) => this.#audit(visitor, change),
    };
  }

  async #logIn(call: Call<'openPageSession'>): Promise<api.PageSession> {
    const { logins, log } = this.#options;
    const client = clientAddress(call);
    const session = await logins
      .logIn(call.body().password, client)
      .catch((error: Error & { code?: string }) => {
        // In the audit log, a stranger's attempts could push out the changes.
        if (error.code === 'LOGIN_REQUIRED') log.warn('a login has failed', { client });
        throw error;
      });
    this.#audit({ login: session.login, client }, { event: 'page.login' });
    return session;
  }

  #audit({ login: { id, role }, client }: Visitor, change: AuditChange): void {
    this.#options.auditLog.write({ origin: 'page', login: { id, role }, client }, change);
  }

  #watchStream(response: ServerResponse, { id }: api.PageLogin): void {
    if (response.destroyed) return;
    const timer = setInterval(() => this.#endStreamsWithoutLogin(), EXPIRY_MS);
    this.#streams.set(response, id);
    response.once('close', () => {
      clearInterval(timer);
      this.#streams.delete(response);
    });
  }

  #endStreamsWithoutLogin(): void {
    const valid = new Set(this.#options.logins.list().map(({ id }) => id));
    for (const [response, id] of this.#streams) if (!valid.has(id)) response.destroy();
  }
}
