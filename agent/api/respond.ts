/** Turns functions into handlers of routes. */
import type { Request, Response } from 'express';
import { queryOf } from './request.ts';

export type Awaitable<T> = T | Promise<T>;

export type Handler<T> = (request: Request, response: Response) => Awaitable<T>;

/** Responds with the return value of `handler` as JSON. */
export function respond<T>(handler: Handler<T>): (request: Request, response: Response) => Promise<void> {
  return async (request, response) => {
    response.json(await handler(request, response));
  };
}

/** Handles a path that has no parameters. */
export function plain<T>(read: () => Awaitable<T>): ReturnType<typeof respond<T>> {
  return respond((request) => {
    queryOf(request, []);
    return read();
  });
}

export function pathOf(request: Request): string {
  return String(request.params['id']);
}
