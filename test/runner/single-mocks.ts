/**
 * Refuses the mocks that Node does not restore after their test: a second mock of the same method, and one of a symbol.
 * In a process that runs several files, such a mock would make the tests of a later file fail. job-main.ts imports this.
 */
import { mock } from 'node:test';

type MockMethod = (this: unknown, target: object, name: string | symbol, ...rest: unknown[]) => unknown;

const tracker = Object.getPrototypeOf(mock) as { method: MockMethod };
const { method } = tracker;
const mocks = new WeakSet<object>();

tracker.method = function (target, name, ...rest) {
  if (typeof name === 'symbol' || mocks.has(Object.getOwnPropertyDescriptor(target, name)?.value as object))
    throw new Error(`the mock of ${String(name)} would outlast its test: mock a method once, and no symbol`);
  const mocked = method.call(this, target, name, ...rest);
  mocks.add(mocked as object);
  return mocked;
};
