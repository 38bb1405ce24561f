/** What a user does on the permanent page, by touch on a phone and with the mouse on a desktop. */
import assert from 'node:assert/strict';
import type { Locator, Page } from 'playwright-core';
import { PHONE, type Visit } from './browser.ts';

export class PageUser {
  readonly #find: () => Visit;

  /** `find` returns the browser once it runs. */
  constructor(find: () => Visit) {
    this.#find = find;
  }

  get #page(): Page {
    return this.#find().page;
  }

  readonly button = (name: string): Locator => this.#page.getByRole('button', { name, exact: true });
  readonly message = (): Locator => this.#page.getByRole('status', { name: 'Last change' });
  readonly open = (fragment: string): Promise<unknown> => this.#page.goto(`${this.#find().url}#${fragment}`);

  readonly shows = (text: string | RegExp): Promise<void> =>
    this.#page.getByText(text).filter({ visible: true }).first().waitFor();

  readonly press = (target: Locator): Promise<void> =>
    this.#page.viewportSize()!.width === PHONE.width ? target.tap() : target.click();

  /** Waits for the message, and gives it the focus, so that it stays. */
  readonly reports = async (text: string | RegExp): Promise<void> => {
    await this.message().getByText(text).first().waitFor();
    await this.message().getByRole('button', { name: 'Dismiss' }).focus();
  };

  /** Agrees to the dialog, which must show a text first, and waits for the message. */
  readonly agree = async (plan: RegExp, verb: string, done: string): Promise<void> => {
    const dialog = this.#page.getByRole('dialog');
    const planned = dialog.getByText(plan).first().waitFor();
    await planned.catch(async () => assert.fail(`no ${plan} in: ${await this.#page.innerText('body')}`));
    await this.press(dialog.getByRole('button', { name: verb, exact: true }));
    await this.reports(done);
  };

  readonly undo = async (done: string): Promise<void> => {
    await this.press(this.message().getByRole('button', { name: 'Undo' }));
    await this.reports(done);
  };

  readonly logIn = async (password: string): Promise<void> => {
    await this.#page.getByLabel('Password').fill(password);
    await this.#page.keyboard.press('Enter');
  };
}
