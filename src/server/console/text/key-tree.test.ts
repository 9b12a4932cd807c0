import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { Folder, KeyTree } from './key-tree.ts';

const nameOf = (key: string) => ({ key, encoding: 'utf8' }) as const;
type Name = ReturnType<typeof nameOf>;

function describe(folder: Folder<Name> | undefined): string[] | undefined {
  return folder?.entries().map((each) => {
    return each instanceof Folder ? `${each.prefix} ${each.count}` : each.key;
  });
}

test('keys are grouped by prefix in natural order, and a single key needs no folder', () => {
  const tree = new KeyTree<Name>(':');
  for (const key of ['user:10', 'a:b:c', 'user:9', 'user', 'user:9:cart']) tree.add(nameOf(key));
  deepEqual(describe(tree.root), ['user: 3', 'a:b:c', 'user']);
  deepEqual(describe(tree.root.folders.get('user:')), ['user:9', 'user:9:cart', 'user:10']);
  for (const key of ['user:9', 'user:10', 'a:b:c', 'absent']) tree.remove(nameOf(key));
  deepEqual(describe(tree.root), ['user', 'user:9:cart']);
});

test('a large folder counts all its keys, lists a part, and hides no other prefix', () => {
  const tree = new KeyTree<Name>(':');
  for (let id = 0; id < 30_000; id++) tree.add(nameOf(`user:${id}`));
  tree.add(nameOf('rare:1'));
  deepEqual(describe(tree.root), ['user: 30000', 'rare:1']);
  equal(tree.root.folders.get('user:')?.unlisted, 20_000);
});
