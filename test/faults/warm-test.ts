/** For warm-main.ts: a `test` that runs only the wanted tests of a round, and a reporter that finds its first failure. */
import nodeModule from 'node:module';
import { test as nodeTest, type TestContext } from 'node:test';
import type { TestEvent } from 'node:test/reporters';

/** One run of the file. Its tests are numbered in the order of their definition. */
class Round {
  running: number | undefined;
  /** The last test that has run. */
  last = 0;
  #defined = 0;
  #failure: string | undefined;
  #isWanted: (index: number) => boolean = () => false;
  #end: (failure: string | undefined) => void = () => undefined;

  /** Resolves to the title of the first test that has failed, when the round has ended. */
  begin(isWanted: (index: number) => boolean): Promise<string | undefined> {
    this.#defined = 0;
    this.#failure = undefined;
    this.#isWanted = isWanted;
    return new Promise((resolve) => (this.#end = resolve));
  }

  wrap(body: (context: TestContext) => unknown): (context: TestContext) => Promise<void> {
    const index = this.#defined++;
    return async (context) => {
      if (this.#failure !== undefined || !this.#isWanted(index)) return;
      this.running = this.last = index;
      try {
        await body(context);
      } catch (error) {
        this.#failure ??= context.name;
        throw error;
      } finally {
        this.running = undefined;
      }
    };
  }

  note({ type, data }: TestEvent): void {
    if (type === 'test:fail') this.#failure ??= data.name;
    if ((type === 'test:fail' || type === 'test:pass') && data.nesting === 0) this.#end(this.#failure);
  }
}

export const round = new Round();

/** Takes the place of `test` of node:test. */
export function test(...args: unknown[]): unknown {
  const body = args.at(-1) as (context: TestContext) => unknown;
  return Reflect.apply(nodeTest, undefined, [...args.slice(0, -1), round.wrap(body)]);
}

/** Makes later imports of node:test get the `test` above. */
export function replaceTestModule(): void {
  const code = `export * from 'node:test'; export { test, test as default } from '${import.meta.url}';`;
  const url = `data:text/javascript,${encodeURIComponent(code)}`;
  const resolve: nodeModule.ResolveHookSync = (specifier, { parentURL }, next) =>
    specifier === 'node:test' && parentURL !== url ? { url, shortCircuit: true } : next(specifier);
  nodeModule.registerHooks({
    resolve,
  });
}

// Node.js takes the default export of a reporter.
// oxlint-disable-next-line import/no-default-export
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const event of events) round.note(event);
  yield '';
}
