import type { Mock } from 'node:test';

/** Makes all properties optional, also in nested objects, return values and promises. */
export type Sketch<T> = T extends (...given: infer Given) => infer Answer
  ? (...given: Given) => Sketch<Answer>
  : T extends Promise<infer Item>
    ? Promise<Sketch<Item>>
    : T extends readonly (infer Item)[]
      ? readonly Sketch<Item>[]
      : T extends IteratorObject<infer Item>
        ? Iterable<Sketch<Item>>
        : T extends object
          ? { [Key in keyof T]?: Sketch<T[Key]> | undefined }
          : T;

/** Returns an incomplete object as a complete one. A test that reads any other property fails. */
export function sketchOf<T>(sketch: Sketch<T>): T {
  return sketch as T;
}

/** Returns the present mock of a method, so that a test can change it. Node would not restore a second mock. */
export function mockOf<T>(target: T, name: keyof T): Mock<(...args: never[]) => unknown>['mock'] {
  return (target[name] as Mock<(...args: never[]) => unknown>).mock;
}
