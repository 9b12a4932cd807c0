// Mutants of large strings: their pages, and the entries that omit them.

import type { Mutant } from '../mutant.ts';

const ASSEMBLY = 'src/replication/strings/string-assembly.ts';
const BATCH = 'src/leader/write-set/batch-strings.ts';

export const STRING_MUTANTS: readonly Mutant[] = [
  {
    name: 'a string is assembled from pages of any revision',
    file: ASSEMBLY,
    text: 'found?.revision === revision ? found.node : peek(page, revision)',
    becomes: 'found?.node ?? peek(page, revision)',
  },
  {
    name: 'a replica does not send the pages of a string that have changed',
    file: 'src/replication/strings/page-responder.ts',
    text: 'if (revision <= request.revision) continue;',
    becomes: 'if (revision > 0) continue;',
  },
  {
    name: 'the read of a string keeps its first head',
    file: ASSEMBLY,
    text: 'if (subsumes(this.#object, theirs)) return;',
    becomes: 'if (theirs) return;',
  },
  {
    name: 'read repair gives a replica the head of a string without its pages',
    file: 'src/replication/quorum/quorum-reader.ts',
    text: 'quorum.got > 1 && !isHead',
    becomes: 'quorum.got > 1',
  },
  {
    name: 'the read of a range gives its node the head of a string without its pages',
    file: ASSEMBLY,
    text: 'if (!isCurrent && ranges !== undefined) return;',
    becomes: '',
  },
  {
    name: 'a string gets pages where it could get siblings',
    file: BATCH,
    text: "keyspace.conflictRule !== 'latest'",
    becomes: 'false',
  },
  {
    name: 'a paged string grows beyond object-max',
    file: BATCH,
    text: '!(fits || keepsLength)',
    becomes: 'false',
  },
  {
    name: 'a direct write copies the head of a string',
    file: 'src/replication/replica/write-builder.ts',
    text: 'value: whole.value, isCollection: undefined',
    becomes: 'isCollection: undefined',
  },
  {
    name: 'an edit of a string loses its second segment',
    file: 'src/datatypes/strings/paged-string.ts',
    text: 'for (const segment of segments) {',
    becomes: 'for (const segment of segments.slice(0, 1)) {',
  },
  {
    name: 'a local page of any revision goes into a string',
    file: 'src/replication/strings/local-pages.ts',
    text: 'revisionOf(node) === revision ? node : undefined',
    becomes: 'node',
  },
  {
    name: 'a batch reads a string as it was before its own edit',
    file: 'src/leader/write-set/committed-strings.ts',
    text: ' && whole.root.equals(string.root)',
    becomes: '',
  },
  {
    name: 'the kept bytes of a hot string outlast an edit',
    file: 'src/replication/hot-keys/large-copies.ts',
    text: ' && kept.head.value.equals(paged.head.value)',
    becomes: '',
  },
  {
    name: 'a remote read returns an expired paged string',
    file: 'src/replication/fast-path/reads/remote-read.ts',
    text: ' && isStillLive(paged.head.expiresAt, answeredMs)',
    becomes: '',
  },
  {
    name: 'the fast path reads a string that has outlived a flush',
    file: 'src/replication/strings/paged-copy.ts',
    text: 'position > 0 && ',
    becomes: 'false && ',
  },
  {
    name: 'a follower completes an entry with the value of another write',
    file: 'src/leader/log/abridged-appends.ts',
    text: 'isSameDot(each.dot, dot) && each.time === time',
    becomes: 'true',
  },
  {
    name: 'a follower logs an entry whose value it lacks',
    file: 'src/leader/log/abridged-appends.ts',
    text: 'results.includes(false)',
    becomes: 'false',
  },
  {
    name: 'the retransmission of an entry is abridged',
    file: 'src/leader/log/abridged-appends.ts',
    text: 'receivers.has(to)',
    becomes: 'false',
  },
  {
    name: 'a stored entry is loaded without its values',
    file: 'src/leader/log/log-store.ts',
    text: 'fillIn(this.#loading.entry, value, r.rest());',
    becomes: 'fillIn(this.#loading.entry, value, Buffer.alloc(r.left));',
  },
  {
    name: 'a remembered reply lacks its omitted value',
    file: 'src/protocol/messages/repeated-values.ts',
    text: 'bytes.copy(entry.replies, offset)',
    becomes: 'entry.replies.fill(0, offset, offset + bytes.length)',
  },
  {
    name: 'an object behind an omitted value keeps its offset',
    file: 'src/leader/log/apply.ts',
    text: ' - this.#omittedBytes',
    becomes: '',
  },
  {
    name: 'a node of release 3 gets abridged entries',
    file: 'src/leader/write-set/write-set.ts',
    text: 'this.context.view.hasRelease(REPEATED_VALUES_RELEASE)',
    becomes: 'true',
  },
];
