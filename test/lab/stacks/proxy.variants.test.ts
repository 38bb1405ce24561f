/**
 * Tests nginx with a backend. nginx resolves the backend's name only at its start, so the backend must keep its
 * address.
 */
import { until } from '../run.ts';
import { controlled } from './control.ts';
import type { StackContext } from './control.ts';

const { test, testWeir } = controlled('proxy')('proxy.yaml');

/** Resolves when the site returns its page. */
async function siteAnswers({ host }: StackContext): Promise<void> {
  const fetch = ['curl', '-sf', '-m', '3', 'http://127.0.0.1:8080/'];
  await until('the site answers', async () => (await host.attempt(fetch)).code === 0);
}

/** Makes nginx resolve its backend again, so that tests are independent of each other. */
async function reload(context: StackContext): Promise<void> {
  await context.stack.exec('proxy', 'nginx', '-s', 'reload');
  await siteAnswers(context);
}

test('the site answers after its backend was restarted', async (context) => {
  await reload(context);
  await context.stack.compose('restart', 'backend');
  await siteAnswers(context);
});

test('the site answers after its backend was stopped and started', async (context) => {
  await reload(context);
  await context.stack.docker('stop', 'backend');
  await context.stack.docker('start', 'backend');
  await siteAnswers(context);
});

test('the site answers after its backend crashed and Docker restarted it', async (context) => {
  await reload(context);
  const { host, stack } = context;
  const format = '{{.State.Pid}}';
  const crashed = await host.docker('inspect', '-f', format, stack.container('backend'));
  await host.run(['kill', '-KILL', crashed]);
  await until('Docker restarts it', async () => {
    const pid = await host.docker('inspect', '-f', format, stack.container('backend'));
    return pid !== '0' && pid !== crashed;
  });
  await siteAnswers(context);
});

test('the site answers after its backend was created again', async (context) => {
  await reload(context);
  await context.stack.compose('up', '-d', '--force-recreate', '--no-deps', 'backend');
  await siteAnswers(context);
});

test('the site answers after its backend was scaled from 3 to 1 to 4', async (context) => {
  const { stack } = context;
  const scale = (replicas: number): Promise<string> =>
    stack.compose('up', '-d', '--no-recreate', '--scale', `backend=${replicas}`);
  await scale(3);
  await reload(context);
  await scale(1);
  await siteAnswers(context);
  await scale(4);
  await siteAnswers(context);
});

test('the site answers after dockerd was restarted', async (context) => {
  await context.host.stopDockerd();
  await context.host.startDockerd();
  await siteAnswers(context);
});

testWeir('the site answers after all services but nginx were restarted at once', async (context) => {
  await reload(context);
  await context.stack.compose('restart', 'worker', 'backend', 'cache');
  await siteAnswers(context);
});

testWeir(
  'the site answers although another container started while its backend was stopped',
  async (context) => {
    await reload(context);
    await context.stack.docker('stop', 'backend');
    await context.stack.compose('run', '-d', 'worker', 'sleep', '60');
    await context.stack.docker('start', 'backend');
    await siteAnswers(context);
  },
);
