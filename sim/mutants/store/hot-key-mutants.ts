// Mutants of the conditions under which reads share their work, and use the kept copy of a hot key.

import type { Mutant } from '../mutant.ts';

export const HOT_KEY_MUTANTS: readonly Mutant[] = [
  {
    name: 'a GET joins a remote read that has been sent',
    file: 'src/dynamo/replication/fast-path/reads/remote-reads.ts',
    text: 'hot && openReads.get(hot)',
    becomes:
      'hot && (hot.last?.isOpen ? hot.last : ' +
      '(hot.last = new RemoteRead(this.#dependencies, key, primaries, hot)))',
  },
  {
    name: 'a kept copy stands for any version',
    file: 'src/dynamo/replication/fast-path/reads/remote-read.ts',
    text: ' && hasVersion(this.#content, copy.version)',
    becomes: '',
  },
  {
    name: 'a GET joins a remote read instead of following its own write',
    file: 'src/dynamo/replication/fast-path/fast-path.ts',
    text: 'this.remoteReads : this.#forwarding',
    becomes: 'this.remoteReads : this.remoteReads',
  },
];
