// Writes results into docs/reference/benchmarks.md. With --write, a benchmark replaces its own
// section, or appends it if the page has none. A section lies between two comments:
//
//   <!-- begin commands -->
//   ## The title, then the command, the date, the machine and the tables
//   <!-- end -->

import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { describeMachine } from './machine.ts';

const PAGE = fileURLToPath(new URL('../docs/reference/benchmarks.md', import.meta.url));
const END = '<!-- end -->';

export interface Section {
  /** Identifies the section, so that a later run of the same benchmark replaces it. */
  readonly name: string;
  readonly title: string;
  /** The arguments of `npm run` that reproduce the results. */
  readonly command: string;
  readonly lines: readonly string[];
  /** Markdown that precedes the result lines of the section. */
  readonly preface?: string;
  /** Whether `lines` are Markdown; by default they are preformatted text. */
  readonly isMarkdown?: boolean;
}

export class FiguresPage {
  write(section: Section): void {
    const page = readFileSync(PAGE, 'utf8');
    writeFileSync(PAGE, withSection(page, section.name, this.format(section)));
  }

  format({ title, command, lines, preface, isMarkdown }: Section): string {
    return [
      `## ${title}`,
      '',
      `\`npm run ${command}\`, ${new Date().toISOString().slice(0, 10)}: ${describeMachine()}.`,
      '',
      ...(preface === undefined ? [] : [preface, '']),
      ...(isMarkdown ? lines : ['```', ...lines.map((line) => line.trimEnd()), '```']),
    ].join('\n');
  }
}

interface TimedBenchmark extends Pick<Section, 'name' | 'title'> {
  readonly help: string;
  readonly seconds: string;
  measure(seconds: number): Promise<readonly string[]>;
}

/** Runs a benchmark whose only options are `--seconds` and `--write`. */
export async function runTimed(
  { help, measure, name, seconds, title }: TimedBenchmark,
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
  const lines = await measure(Number(values.seconds));
  for (const line of lines) print(line);
  if (!values.write) return;
  const command = `bench -- ${name} --seconds ${values.seconds}`;
  new FiguresPage().write({ name, title, command, lines });
}

/** Returns `page` with the named section replaced, or appended if it is missing. */
export function withSection(page: string, name: string, text: string): string {
  const start = `<!-- begin ${name} -->`;
  const section = `${start}\n${text}\n${END}`;
  const from = page.indexOf(start);
  if (from < 0) return `${page.trimEnd()}\n\n${section}\n`;
  const to = page.indexOf(END, from) + END.length;
  return page.slice(0, from) + section + page.slice(to);
}
