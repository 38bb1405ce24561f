/**
 * weir's web page. It runs in the browser, reads flows as a stream and all else by polling, and changes rules through the
 * routes of the commands.
 *
 * Guarantees: text from containers is never read as markup. Memory is bounded, however long the page is open.
 * Note: of other folders, it imports only types and files that do not need Node.js.
 */
import { render } from 'preact';
import { App } from './app.tsx';
import { Live } from './live.ts';

render(<App live={new Live()} />, document.querySelector('#app')!);
