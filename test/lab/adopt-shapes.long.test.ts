/** Moves stacks of all shapes with this machine's Docker. */
import { testShapes } from './adopt-shapes.ts';

testShapes(false);
