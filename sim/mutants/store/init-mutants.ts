// Bugs in `kvorum init`. Each exposes or destroys a secret, or confuses two nodes.

import type { Mutant } from '../mutant.ts';

export const INIT_MUTANTS: readonly Mutant[] = [
  {
    name: 'init lets everyone read the secrets',
    file: 'src/admin/init/cluster-directory.ts',
    text: '? 0o644 : 0o600',
    becomes: '? 0o644 : 0o644',
  },
  {
    name: 'a renewal replaces the certificate of another authority',
    file: 'src/admin/init/prepare-cluster.ts',
    text: 'for (const node of nodes) directory.refuseForeignCertificate(node, authority);',
    becomes: '',
  },
  {
    name: 'init gives a new node the name of a former member',
    file: 'src/admin/init/prepare-cluster.ts',
    text: 'refuseFormerNames(written, earlier);',
    becomes: '',
  },
];
