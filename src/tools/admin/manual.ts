// Finds the pages, examples and deployment files of the installed package by the references that
// messages cite, such as `docs/operating/tls.md#renewing`, or by their endings: `tls#renewing`.
// A page is also found by its title. Any other words are searched for in the text of the pages.

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join, sep } from 'node:path';
import { badOption, ERROR_CODES } from '../../base/errors.ts';
import { PACKAGE_ROOT } from '../package-root.ts';

export interface Found {
  /** The path within the package. */
  readonly name: string;
  /** The absolute path. */
  readonly path: string;
  /** The text of the file or section; for a folder, the names of its files. */
  readonly text: string;
}

/** A section that contains the words of a search. */
export interface Match {
  /** The page and the anchor, which find() accepts. */
  readonly reference: string;
  readonly lines: readonly string[];
}

export interface Heading {
  /** The anchor, as code hosts generate it. */
  readonly anchor: string;
  readonly level: number;
  /** The offset in the page. */
  readonly start: number;
}

const TOP_PAGES = ['README.md', 'CHANGELOG.md', 'ARCHITECTURE.md', 'CONTRIBUTING.md'];
const FOLDERS = ['docs', 'examples', 'deploy'];
const ERRORS_PAGE = 'docs/reference/errors.md';
/** The beginnings of the names of pages, in the order in which a new user needs them. */
const READING_ORDER = [
  'docs/start.md',
  'README.md',
  'docs/concepts/overview.md',
  'docs/concepts/',
  'docs/guides/',
  'docs/operating/install.md',
  'docs/operating/production.md',
  'docs/operating/',
  'docs/reference/',
  'examples/',
  'deploy/',
  'CHANGELOG.md',
  'ARCHITECTURE.md',
  'CONTRIBUTING.md',
];

export class Manual {
  readonly root = PACKAGE_ROOT;
  /** All files and folders. Internals come last, so that a short name prefers the user's page. */
  readonly #names = [...TOP_PAGES, ...FOLDERS]
    .filter((name) => existsSync(join(PACKAGE_ROOT, name)))
    .flatMap((name) => (FOLDERS.includes(name) ? [name, ...listBelow(name)] : name))
    .sort((a, b) => Number(a.includes('/internals')) - Number(b.includes('/internals')));

  listPages(): { name: string; title: string }[] {
    return this.#names
      .filter((name) => name.endsWith('.md'))
      .sort((a, b) => rankPage(a) - rankPage(b))
      .map((name) => {
        const [, title = ''] = /^# (.*)/m.exec(readFileSync(join(this.root, name), 'utf8')) ?? [];
        return { name, title };
      });
  }

  /** Throws BAD_OPTION if there is no such file or section. */
  find(reference: string): Found {
    const found = this.lookUp(reference);
    if (found !== undefined) return found;
    throw badOption(`the manual has no page "${reference}"`, 'kvorum docs lists the pages.');
  }

  /**
   * Returns the sections that contain a phrase, in upper or lower case. If there are none, its
   * words may be apart, and may be the beginnings of longer words.
   */
  search(phrase: string): Match[] {
    const words = phrase.replace(/[^\w\s]/g, '\\$&').match(/\S+/g);
    if (words === null) return [];
    const exact = this.#findSections([`${words.join('\\s+')}(?!\\w)`]);
    return exact.length > 0 ? exact : this.#findSections(words);
  }

  /** Returns the sections that match all expressions. Matching headings come first. */
  #findSections(expressions: readonly string[]): Match[] {
    const patterns = expressions.map((each) => new RegExp(`^.*?(?<!\\w)${each}.*`, 'gim'));
    const matches = this.listPages().flatMap(({ name }) => {
      const page = readFileSync(join(this.root, name), 'utf8');
      return parseHeadings(page).flatMap(({ anchor, start }, index, headings) => {
        const section = page.slice(start, headings[index + 1]?.start);
        const hits = patterns.map((pattern) => [...section.matchAll(pattern)]);
        if (hits.some(({ length }) => length === 0)) return [];
        const sorted = hits.flat().sort((a, b) => a.index - b.index);
        const lines = new Set(sorted.map(([line]) => line.trim().replace(/\s+/g, ' ')));
        const rank = sorted[0]?.index === 0 ? 0 : 1;
        return { reference: `${name}#${anchor}`, lines: [...lines], rank };
      });
    });
    return matches.sort((a, b) => a.rank - b.rank).map(({ rank, ...match }) => match);
  }

  /** Returns undefined if there is no such file. Throws BAD_OPTION if it lacks the section. */
  lookUp(reference: string): Found | undefined {
    // A reference that is copied from a sentence may bring its punctuation along.
    const bare = reference.replace(/^\(|[).,;:/]{1,3}$/g, '');
    const isCode = ERROR_CODES.some((code) => code === bare.toUpperCase());
    const [file = '', anchor] = (isCode ? `${ERRORS_PAGE}#${bare}` : bare).toLowerCase().split('#');
    const name = this.#names.find((each) => hasEnding(each, file)) ?? this.#findByTitle(file);
    if (name === undefined) return this.#findHttpCode(bare);
    const path = join(this.root, name);
    if (statSync(path).isDirectory())
      return { name, path, text: `${listBelow(name).join('\n')}\n` };
    const text = readFileSync(path, 'utf8');
    return { name, path, text: anchor ? cutSection(name, text, anchor) : text };
  }

  #findByTitle(title: string): string | undefined {
    return this.listPages().find((page) => page.title.toLowerCase() === title.toLowerCase())?.name;
  }

  /** Returns the section on the errors that occur only over HTTP, if it lists this code. */
  #findHttpCode(code: string): Found | undefined {
    if (!this.#names.includes(ERRORS_PAGE)) {
      const fix = 'Install the whole package, with its folder docs.';
      throw badOption(`the manual is missing in ${this.root}`, fix);
    }
    const found = this.find(`${ERRORS_PAGE}#over-http`);
    return found.text.includes(`| \`${code.toUpperCase()}\``) ? found : undefined;
  }
}

/** Whether a path ends with `ending`, which is in lower case and may leave out `.md`. */
function hasEnding(name: string, ending: string): boolean {
  const path = `/${name.toLowerCase()}`;
  return path.endsWith(`/${ending}`) || path.endsWith(`/${ending}.md`);
}

function rankPage(name: string): number {
  const rank = READING_ORDER.findIndex((beginning) => name.startsWith(beginning));
  return rank < 0 ? READING_ORDER.length : rank;
}

/** Returns the paths below a folder, without the secrets that deploy/compose.yaml keeps there. */
function listBelow(folder: string): string[] {
  return readdirSync(join(PACKAGE_ROOT, folder), { recursive: true, encoding: 'utf8' })
    .map((name) => `${folder}/${name.replaceAll(sep, '/')}`)
    .filter((name) => !name.endsWith('.secret'))
    .sort();
}

export function parseHeadings(page: string): Heading[] {
  const blocks = /^(```|~~~)[\s\S]*?^\1|^(#{1,6}) (.+)$/gm;
  return [...page.matchAll(blocks)].flatMap(({ 2: marks, 3: title, index }) => {
    if (marks === undefined || title === undefined) return [];
    const words = title.toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, '');
    return { anchor: words.trim().replaceAll(' ', '-'), level: marks.length, start: index };
  });
}

/** Returns a section with its subsections. Throws BAD_OPTION. */
function cutSection(name: string, page: string, anchor: string): string {
  const headings = parseHeadings(page);
  const first = headings.find((heading) => heading.anchor === anchor);
  if (first === undefined) {
    const anchors = headings.map((heading) => heading.anchor).join(', ');
    throw badOption(`${name} has no section "${anchor}"`, `It has: ${anchors}.`);
  }
  const next = headings.find(({ level, start }) => start > first.start && level <= first.level);
  return `${page.slice(first.start, next?.start).trimEnd()}\n`;
}
