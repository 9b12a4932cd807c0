// Collects the licences of all bundled packages in one text, because almost all require that their
// copyright and terms come with every copy.

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './checkout.js';

const LICENSE_FILE = /^(licen[cs]e|notice|copying)/i;
const PACKAGE_FOLDER = /^.*[\\/]node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;
const LINE = `\n${'─'.repeat(80)}\n\n`;

/** The MIT licence text, for packages that declare this licence but do not include its text. */
const MIT = `Permission is hereby granted, free of charge, to any person obtaining a copy of
this software and associated documentation files (the "Software"), to deal in
the Software without restriction, including without limitation the rights to
use, copy, modify, merge, publish, distribute, sublicense, and/or sell copies of
the Software, and to permit persons to whom the Software is furnished to do so,
subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY, FITNESS
FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR
COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY, WHETHER
IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM, OUT OF OR IN
CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE.`;

/** `modules` are the paths of the bundled files. Throws if the text of a licence is missing. */
export function licensesOf(modules) {
  const folders = new Set(modules.flatMap((path) => PACKAGE_FOLDER.exec(path)?.[0] ?? []));
  const title = 'Kvorum bundles the following packages, each under its own licence.\n';
  return [title, ...[...folders].sort().map(licenseOf)].join(LINE);
}

function licenseOf(folder) {
  const page = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const files = readdirSync(folder).filter((file) => LICENSE_FILE.test(file));
  const texts = files.map((file) => readFileSync(join(folder, file), 'utf8').trim());
  if (texts.length === 0) texts.push(namedLicense(page));
  return `${page.name} ${page.version} (${page.license})\n\n${texts.join('\n\n')}\n`;
}

function namedLicense({ name, license, author }) {
  const owner = typeof author === 'object' ? author.name : author;
  if (license === 'MIT' && owner !== undefined) return `Copyright (c) ${owner}\n\n${MIT}`;
  // Kvorum has the same licence, whose text names no owner.
  if (license === 'Apache-2.0' && owner !== undefined) {
    return `Copyright ${owner}\n\n${readFileSync(join(ROOT, 'LICENSE'), 'utf8').trim()}`;
  }
  throw new Error(`the package ${name} has no licence text to include`);
}
