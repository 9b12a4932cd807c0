// The notice on every page of a node that reaches no majority. It links to the consoles of the
// other nodes, because only they can tell whether they are down or this node is cut off.

import type { Cluster } from '../shell/contexts.ts';
import { notice, toolbar } from '../ui/components.ts';
import { a, b, type Child, div, p } from '../ui/tags.ts';
import { isDown } from './advice.ts';
import { machineOf } from './machines.ts';

export function minorityNotice({ members, status: { self } }: Cluster): Child {
  const others = members.filter((each) => isDown(each) && each.name === machineOf(each.name));
  const links = others.map(({ name, httpAddress }) => {
    return a({ href: `${location.protocol}//${httpAddress}/` }, `Console of ${name}`);
  });
  const explanation = p(
    'It reaches no majority, and the other nodes may be serving without it. These pages show ' +
      `only what ${self.name} knows, so ask another node before you change anything.`,
  );
  return div(
    { class: 'outage' },
    notice('warning', b(`${self.name} may be cut off.`), explanation, toolbar(...links)),
  );
}
