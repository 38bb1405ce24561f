/**
 * The page of `weir ui`. It runs in the browser and only reads: flows as a stream, the history and all else by polling.
 *
 * Guarantees: text from containers is never read as markup. Memory is bounded, however long the page is open.
 * Note: imports only types from other folders.
 */
import { render } from 'preact';
import { App } from './app.tsx';
import { Live } from './live.ts';

const live = new Live();
render(<App live={live} />, document.querySelector('#app')!);
live.start();
