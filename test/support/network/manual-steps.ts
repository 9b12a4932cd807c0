// Reads the commands of docs/operating/ for the machines of machine-lab.ts, and waits for their
// effects.

import { ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { until } from '../until.ts';
import type { Machine } from './machine-lab.ts';

const POLLING = { everyMs: 2_000, msMax: 120_000 };
export const LOGIN = '. cluster/admin.env\n';

/**
 * Returns the commands of a page or of one section, with addresses that are reserved for tests
 * (RFC 2544).
 */
export function readBlocks(page: `${string}.md`, heading?: string): string[] {
  const text = readFileSync(new URL(`../../../docs/operating/${page}`, import.meta.url), 'utf8');
  const part = heading ? text.split(/^## /m).find((each) => each.startsWith(`${heading}\n`)) : text;
  ok(part, `${page} has no section "${heading}"`);
  const blocks = part.replaceAll('10.0.', '198.18.').matchAll(/^```sh\n(.*?)^```/gms);
  return [...blocks].map(([, block = '']) => block);
}

export function untilHealthy(admin: Machine, nodes: number): Promise<void> {
  return untilPrinted(
    admin,
    `${LOGIN}kvorum status`,
    new RegExp(`Healthy.*\\b${nodes} of ${nodes}\\b`),
  );
}

export async function untilPrinted(
  machine: Machine,
  script: string,
  wanted: RegExp,
): Promise<void> {
  let output = '';
  const poll = async () => {
    output = await machine.run(`(${script}) 2>&1 || true`);
    return wanted.test(output);
  };
  await until(script, poll, POLLING).catch((cause) => {
    throw new Error(`the last output does not match ${wanted}:\n${output}`, { cause });
  });
}
