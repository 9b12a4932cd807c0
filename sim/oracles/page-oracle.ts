// The tree oracle. It checks a disk of a cluster at rest:
//
//   broken tree     a head refers to a page that the disk does not have, or to wrong counts or
//                   revisions
//   leftover page   the disk has a page that no live head refers to

import { messageOf } from '../../src/base/errors.ts';
import { isLive } from '../../src/dynamo/causality/siblings.ts';
import { ANCHOR } from '../../src/dynamo/protocol/page-keys.ts';
import { bytesOfPage, decodeAnchor } from '../../src/log/leader/pages/anchor.ts';
import { decodeEnvelope, NO_PAGES } from '../../src/parts/datatypes/envelope.ts';
import { isStringHead } from '../../src/parts/datatypes/head.ts';
import {
  childrenOf,
  PagedString,
  revisionOf,
} from '../../src/parts/datatypes/strings/paged-string.ts';
import { checkTrees } from '../../test/support/datatypes/test-tree-check.ts';
import { type DiskImage, nameOfPage, slotAtOf } from '../cluster/disk-image.ts';

export function checkPages(node: string, { objects, pages }: DiskImage, nowMs: number): string[] {
  const findings: string[] = [];
  const unused = new Set([...pages].flatMap(([name, page]) => (bytesOfPage(page) ? [name] : [])));
  for (const [name, { siblings }] of objects) {
    const { keyspace, slot } = slotAtOf(name);
    for (const { value } of siblings.filter((each) => each.isCollection && isLive(each, nowMs))) {
      const { id, head } = decodeEnvelope(value);
      const read = (page: number) => {
        const pageName = nameOfPage(keyspace, { slot, id, page });
        const stored = pages.get(pageName);
        const bytes = stored && bytesOfPage(stored);
        if (bytes === undefined) throw new Error(`page ${page} is missing`);
        unused.delete(pageName);
        return bytes;
      };
      try {
        if (isStringHead(head)) checkRevisions(new PagedString(head).root, read);
        else checkTrees(head, read);
        const key = id === NO_PAGES ? undefined : decodeAnchor(read(ANCHOR)).key.toString('latin1');
        if (key !== undefined && name !== `${keyspace}/${key}`) throw new Error(`anchor of ${key}`);
      } catch (error) {
        findings.push(`broken tree: ${name} on ${node}: ${messageOf(error)}`);
      }
    }
  }
  const [example] = unused;
  if (example !== undefined)
    findings.push(`leftover page: ${unused.size} on ${node}, as ${example}`);
  return findings;
}

function checkRevisions(node: Buffer, read: (page: number) => Buffer): void {
  for (const [page, revision] of childrenOf(node)) {
    const child = read(page);
    if (revisionOf(child) !== revision) throw new Error(`page ${page} has another revision`);
    checkRevisions(child, read);
  }
}
