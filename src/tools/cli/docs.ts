// `kvorum docs` prints the manual, examples and deployment files that ship with the package. It
// accepts every reference that a message cites, so that a reference needs no checkout.

import { type Command, Option } from 'commander';
import { badOption } from '../../base/errors.ts';
import { Manual, type Match } from '../admin/manual.ts';
import { printData, printJson, printOutput, textTable } from './terminal/output.ts';
import { adaptCommands } from './terminal/suggested-commands.ts';

const HELP = `
Examples:
  $ kvorum docs                                    lists the pages
  $ kvorum docs start                              the tutorial
  $ kvorum docs docs/operating/tls.md#renewing     a reference in a message; or: tls#renewing
  $ kvorum docs DISK_FULL                          an error code
  $ kvorum docs NOREPLICAS                         searches the text for any other words
  $ kvorum docs renew certificate
  $ kvorum docs -- --move-rate                     searches for a flag
  $ kvorum docs deploy/kubernetes.yaml > kubernetes.yaml
  $ cp -r "$(kvorum docs --path examples)" .`;

interface DocsFlags {
  readonly path?: boolean;
  readonly search?: boolean;
  readonly json?: boolean;
}

export function defineDocs(command: Command): void {
  command
    .argument(
      '[page...]',
      'a page, page#section, an error code, a file in examples/ or deploy/, or words',
    )
    .option('--path', 'print where the file or folder is installed, instead of its text')
    .addOption(
      new Option('--search', 'search the text, even for the name of a page').conflicts('path'),
    )
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action((words: readonly string[], flags: DocsFlags) => {
      const reference = words.length > 0 ? words.join(' ') : undefined;
      const manual = new Manual();
      if (reference === undefined && !flags.path) return printContents(manual, flags);
      if (reference !== undefined && !flags.path && (flags.search || !manual.lookUp(reference))) {
        const matches = manual.search(reference);
        if (matches.length > 0) return printMatches(matches, flags);
        const why = `the manual has no page or text with "${reference}"`;
        throw badOption(why, 'Try fewer or other words; kvorum docs lists the pages.');
      }
      const found = manual.find(reference ?? 'docs');
      if (flags.json) printJson(found);
      else printData(flags.path ? `${found.path}\n` : found.text);
    });
}

function printMatches(matches: readonly Match[], flags: DocsFlags): void {
  const sections = matches.map(({ reference, lines }) => [reference, ...lines].join('\n  '));
  const hint = `${adaptCommands('kvorum docs PAGE#SECTION')} prints a section.`;
  printOutput(flags, { matches }, () => [...sections, hint].join('\n\n'));
}

function printContents(manual: Manual, flags: DocsFlags): void {
  const pages = manual.listPages();
  const table = textTable(
    [
      { title: 'Page', text: ({ name }) => name },
      { title: 'Title', text: ({ title }) => title },
    ],
    pages,
  );
  const where = `The pages, examples/ and deploy/ are in ${manual.root}`;
  const hint = `${adaptCommands('kvorum docs PAGE')} prints a page. ${where}`;
  printOutput(flags, { directory: manual.root, pages }, () => `${table}\n\n${hint}`);
}
