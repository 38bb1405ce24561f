import type { RequestHandler } from 'express';
import type { Subsystem } from '../../base/index.ts';
import type { Parts } from '../parts.ts';

/** `audit` sees each request of the API before its route does. */
export function openRecords(_parts: Parts): Subsystem & { audit: RequestHandler } {
  return { audit: (_request, _response, next) => next() };
}
