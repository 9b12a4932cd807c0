import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { withSection } from './page-section.ts';

const PAGE = '# Figures\n\nWords.\n';

test('a new section is appended, and an existing section is replaced in place', () => {
  const one = withSection(PAGE, 'a', 'first');
  equal(one, `${PAGE}\n<!-- begin a -->\nfirst\n<!-- end -->\n`);
  const two = withSection(one, 'a 10', 'second');
  const again = withSection(two, 'a', 'third');
  equal(again, two.replace('first', 'third'));
  equal(withSection(again, 'a 10', 'second'), again);
});
