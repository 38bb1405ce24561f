/** Creates incomplete `Parts` for tests of code that only reads them. */
import type { Sketch } from '../base/sketch.test-support.ts';
import type { Parts } from './parts.ts';

/** Returns the given properties as `Parts`. A test that reads any other property fails. */
export function partsOf(sketch: Sketch<Parts>): Parts {
  return sketch as Parts;
}
