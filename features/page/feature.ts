/**
 * Serves the web page permanently, behind a login. The agent keeps the passwords and logins (logins.ts), and decides what
 * a login may do (gate.ts). A child process without privileges speaks HTTP with the browsers (server/). Without the
 * setting `page-listen` and a password, nothing runs.
 */
import { join } from 'node:path';
import { type api, type Call, clip, type Routes, type Subsystem, UserError } from '../../base/core/index.ts';
import {
  auditLogSubsystem,
  defineSubsystem,
  type Feature,
  routerSubsystem,
} from '../../base/feature/index.ts';
import { isContained } from '../../base/kernel/index.ts';
import { readySubsystem } from '../../network/feature.ts';
import { Gate } from './gate.ts';
import { LOGIN_FILE } from './login-file.ts';
import { Logins } from './logins.ts';
import { PermanentPage } from './permanent-page.ts';
import { pageSettings } from './settings.ts';

const RUN_FOLDER = 'page';

export const pageSubsystem = defineSubsystem({
  name: 'web page',
  needs: [
    pageSettings,
    auditLogSubsystem,
    routerSubsystem,
    readySubsystem, // the routes must work before a browser can call them
  ],
  open: async ({ config, all, router, auditLog, supervisor, log }): Promise<Subsystem> => {
    const logins = new Logins({ file: join(config.stateDir, LOGIN_FILE) });
    await logins.load();
    const bindsAddress = config.pageUrl?.startsWith('https:') !== true;
    const gate = new Gate({ logins, auditLog, log: log.child('page'), bindsAddress });
    const page = new PermanentPage({
      config,
      folder: join(config.runDir, RUN_FOLDER),
      logins,
      supervisor,
      createApi: () => router.value!(gate.routes({ ...all.routes, ...all.sharedRoutes })),
      isManagedPlugin: isContained(),
    });
    return {
      routes: loginRoutes(logins, page),
      status: { page: () => page.status() },
      serve: () => page.update(),
      close: () => page.close(),
    };
  },
});

/** Returns the routes of root's commands. The page's server cannot call them. */
function loginRoutes(logins: Logins, page: PermanentPage): Routes {
  const changePassword = async (
    call: Pick<Call<'setPagePassword'>, 'id' | 'audit'>,
    password?: string,
  ): Promise<api.PagePasswordChange> => {
    const ended = await logins.setPassword(call.id, password);
    call.audit({
      event: password === undefined ? 'page.remove-password' : 'page.set-password',
      role: call.id,
      logins: ended.map(({ id }) => id),
    });
    await page.update();
    return { endedLogins: ended.length, page: await page.describe() };
  };
  return {
    setPagePassword: (call) => changePassword(call, call.body().password),
    removePagePassword: (call) => changePassword(call),
    listPageLogins: () => logins.list(),
    endPageLogins: async ({ id, audit }) => {
      const ended = await logins.end(id === 'all' ? undefined : id);
      if (ended.length > 0) audit({ event: 'page.logout', logins: ended.map((login) => login.id) });
      else if (id !== 'all') throw loginNotFound(id);
      return ended;
    },
  };
}

/** @error LOGIN_NOT_FOUND The web page has no login with this ID. It may have ended already. */
function loginNotFound(id: string): UserError {
  return new UserError('LOGIN_NOT_FOUND', `the page has no login "${clip(id)}"`, {
    hint: 'weir ui logins lists them',
  });
}

export const pageFeature: Feature = {
  subsystems: [pageSubsystem],
  runFiles: [RUN_FOLDER],
  stateFiles: [`${LOGIN_FILE}*`],
};
