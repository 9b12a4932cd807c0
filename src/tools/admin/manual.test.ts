import { doesNotMatch, equal, match, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { ERROR_CODES } from '../../base/errors.ts';
import { Manual, parseHeadings } from './manual.ts';

const manual = new Manual();

test('a page is found by a reference as messages cite it, or by its ending', () => {
  for (const reference of ['docs/operating/tls.md', '(docs/operating/tls.md).', 'TLS', 'tls.md']) {
    equal(manual.find(reference).name, 'docs/operating/tls.md');
  }
  equal(manual.find('change-feed').name, 'docs/guides/change-feed.md');
  equal(manual.find('internals/data-types').name, 'docs/internals/data-types.md');
  match(manual.find('examples/').text, /^examples\/two-places\.toml$/m);
  ok(manual.listPages().every(({ name, title }) => manual.find(name).text.includes(`# ${title}`)));
});

test('a page is found by its title', () => {
  equal(manual.find('tutorial').name, 'docs/start.md');
  match(manual.find('HTTP API#values').text, /^## Values\n/);
});

test('a section includes its subsections, and a comment in a code block is no heading', () => {
  const { text } = manual.find('backup#restore');
  match(text, /^## Restore\n.*\n### Keyspaces\n/s);
  doesNotMatch(text, /^## Object storage/m);
  equal(
    parseHeadings('# A `b`\n```sh\n# c\n```\n## D')
      .map(({ anchor }) => anchor)
      .join(),
    'a-b,d',
  );
});

test('every error code leads to its description', () => {
  for (const code of ERROR_CODES) ok(manual.find(code).text.startsWith(`## ${code}\n`), code);
  match(manual.find('FOREIGN_ORIGIN').text, /^## Over HTTP/);
});

test('other files are not found, and a wrong section is answered with the right ones', () => {
  for (const reference of ['', 'package.json', 'docs/../package.json', 'ls']) {
    throws(() => manual.find(reference), /the manual has no page/);
  }
  throws(() => manual.find('backup#nothing'), { fix: /It has: .*object-storage/ });
});

test('a search finds whole words, in sections that can be printed', () => {
  const matches = manual.search('noreplicas');
  ok(matches.some(({ reference }) => reference.startsWith('docs/reference/')));
  for (const { reference } of matches) match(manual.find(reference).text, /NOREPLICAS/);
  ok(manual.search('--source-ca').length > 0);
  for (const words of ['', ' ', 'OREPLICA', 'NOREPL.*', '([\\'])
    equal(manual.search(words).length, 0);
});

test('a search finds a phrase across lines, words that are apart, and headings first', () => {
  const { text } = manual.find('tls#renewing');
  const [wrapped = ''] = /\w+ \w+\n\w+ \w+/.exec(text) ?? [];
  const phrase = wrapped.replace('\n', ' ');
  ok(manual.search(phrase).some(({ lines }) => lines.some((line) => line.includes(phrase))));
  equal(manual.search('certif renew')[0]?.reference, 'docs/operating/tls.md#renewing');
  equal(manual.search('firewall')[0]?.reference, 'docs/operating/production.md#firewall');
  equal(manual.search('firewall xylophone').length, 0);
});

test('the list begins with the tutorial, and ends with the internals', () => {
  const pages = manual.listPages();
  equal(pages[0]?.name, 'docs/start.md');
  ok(pages.at(-1)?.name.startsWith('docs/internals/'));
});
