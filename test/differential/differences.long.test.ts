// Holds the manual's list of differences true: each occurs on the shapes that the manual names, and
// on no other shape. The other tests of this folder fail on a difference that is not listed.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { SHAPE } from '../support/shapes/shaped-cluster.ts';
import { requires } from '../support/tools.ts';
import { EventComparison } from './test-event-comparison.ts';
import {
  DIFFERENCES,
  isIntendedDifference,
  isMatch,
  type Observed,
} from './test-intended-differences.ts';
import { ServerPair, splitLine, useServers } from './test-server-pair.ts';

const PAGE = new URL('../../docs/reference/redis.md', import.meta.url);

test('the manual lists the differences that the tests allow, each with a reason', () => {
  const sections = readFileSync(PAGE, 'utf8').split('\n## ');
  const section = sections.find((text) => text.startsWith('Differences from Redis')) ?? '';
  const lines = section.split('\n').filter((line) => line.startsWith('|'));
  const listed = lines.slice(2).map((line) => {
    const [, topic, shapes, , reason = ''] = line.split('|').map((cell) => cell.trim());
    match(reason, /\w.*\.$/, `${topic} needs a reason`);
    return { topic, shapes };
  });
  const allowed = DIFFERENCES.map(({ topic, shapes }) => {
    return { topic, shapes: shapes?.join(', ').replaceAll('-', ' ') ?? 'all' };
  });
  deepEqual(listed, allowed);
});

for (const { topic, shapes, cases } of DIFFERENCES) {
  const isExpected = shapes?.includes(SHAPE) ?? true;
  const title = `${topic}: ${isExpected ? 'the listed difference occurs' : 'no difference'}`;
  test(title, requires('redis7'), async (t) => {
    const servers = await useServers(t, 'redis7');
    for (const each of cases) {
      const first =
        topic === 'events' ? await EventComparison.start(t, servers) : new ServerPair(t, servers);
      const second = new ServerPair(t, servers);
      const send = (line: string) => {
        return (line.startsWith('2> ') ? second : first).call(
          ...splitLine(line.replace('2> ', '')),
        );
      };
      const different: Observed[] = [];
      for (const line of each.example) {
        const observed = await send(line);
        const isRelevant = each.command.test(observed.words.join(' '));
        if (isRelevant && observed.ours !== observed.theirs) different.push(observed);
      }
      const report = `${each.example.join(', ')}: ${JSON.stringify(different)}`;
      equal(different.length > 0, isExpected, report);
      ok(
        different.every((observed) => isMatch(each, observed)),
        report,
      );
    }
  });
}

test('canary: CROSSSLOT is allowed on no shape', () => {
  const isAllowed = (...words: string[]) => {
    return isIntendedDifference({ words, ours: '"-CROSSSLOT Keys"', theirs: '' });
  };
  equal(isAllowed('EXEC'), false);
  equal(isAllowed('MGET', 'a', 'b'), false);
});
