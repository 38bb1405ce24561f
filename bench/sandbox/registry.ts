/** A program that serves the files of packages.ts by HTTPS. Arguments: their folder, a certificate and its key. */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:https';
import { join } from 'node:path';

const [root = '', ...files] = process.argv.slice(2);
const [cert, key] = files.map((file) => readFileSync(file));

createServer({ cert, key }, ({ url = '', headers }, response) => {
  const isPage = url.endsWith('/');
  response.setHeader('content-type', isPage ? 'text/html' : 'application/octet-stream');
  readFile(join(root, headers.host ?? '', url, isPage ? 'index.html' : '')).then(
    (content) => response.end(content),
    () => response.writeHead(404).end(),
  );
}).listen(443);
