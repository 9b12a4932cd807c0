// Writes figures into docs/benchmarks.md. Each bench with --write replaces its own section, so that
// no figure is typed by hand. A section is between two comments:
//
//   <!-- begin engine 1000000 -->
//   ## Its title … command, time and machine … the printed tables
//   <!-- end -->

import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { loadNow, machineLine } from './machine.ts';

const PAGE = fileURLToPath(new URL('../docs/benchmarks.md', import.meta.url));
const END = '<!-- end -->';
const BUSY = 'The machine was not at rest in the minute before, so times may be too high.';

export interface Section {
  /** Identifies the section: a later run of the same measurement replaces it. */
  readonly name: string;
  readonly title: string;
  /** The command after `npm run`, with the options that matter. */
  readonly command: string;
  readonly lines: readonly string[];
  /** Text or picture before the tables. */
  readonly preface?: string;
  /** Whether `lines` are Markdown; by default they are preformatted text. */
  readonly isMarkdown?: boolean;
}

/** Notes the load of the machine at the start of a run, and writes it with the figures. */
export class FiguresPage {
  readonly #loadBefore = loadNow();

  write(section: Section): void {
    const page = readFileSync(PAGE, 'utf8');
    writeFileSync(PAGE, withSection(page, section.name, this.format(section)));
  }

  format({ title, command, lines, preface, isMarkdown }: Section): string {
    const load = `load average ${this.#loadBefore} before, ${loadNow()} after`;
    const isBusy = Number(this.#loadBefore) > availableParallelism();
    return [
      `## ${title}`,
      '',
      `\`npm run ${command}\`, ${new Date().toISOString().slice(0, 10)}, ${load}.`,
      `${machineLine()}.`,
      ...(isBusy ? [BUSY] : []),
      '',
      ...(preface === undefined ? [] : [preface, '']),
      ...(isMarkdown ? lines : ['```', ...lines.map((line) => line.trimEnd()), '```']),
    ].join('\n');
  }
}

interface TimedPart extends Pick<Section, 'name' | 'title'> {
  readonly help: string;
  readonly seconds: string;
  measure(seconds: number): Promise<readonly string[]>;
}

/** Runs a bench whose options are `--seconds` and `--write`. */
export async function runTimed(
  { help, measure, name, seconds, title }: TimedPart,
  print: (line: string) => void,
  args: readonly string[] = [],
): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seconds: { type: 'string', default: seconds },
      write: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(help);
  const page = new FiguresPage();
  const lines = await measure(Number(values.seconds));
  for (const line of lines) print(line);
  if (!values.write) return;
  page.write({ name, title, command: `bench -- ${name} --seconds ${values.seconds}`, lines });
}

/** Returns `page` with the section replaced, or added at the end. */
export function withSection(page: string, name: string, text: string): string {
  const start = `<!-- begin ${name} -->`;
  const section = `${start}\n${text}\n${END}`;
  const from = page.indexOf(start);
  if (from < 0) return `${page.trimEnd()}\n\n${section}\n`;
  const to = page.indexOf(END, from) + END.length;
  return page.slice(0, from) + section + page.slice(to);
}
