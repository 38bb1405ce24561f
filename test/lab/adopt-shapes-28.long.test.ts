/** Moves stacks of all shapes with Docker 28. */
import { testShapes } from './adopt-shapes.ts';

testShapes(true);
