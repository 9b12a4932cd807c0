// Mutants of the order of messages, and of the detection of their loss (services/pubsub/).

import type { Mutant } from '../mutant.ts';

const INBOX = 'src/redis/services/pubsub/inbox.ts';
const OPEN_COMMANDS = 'src/redis/services/pubsub/open-commands.ts';

export const MESSAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a message does not wait for the open commands of other nodes',
    file: INBOX,
    text: 'this.#sources.confirm(slotIds)',
    becomes: 'true',
  },
  {
    name: 'a computed command of a script counts as not publishing',
    file: 'src/redis/commands/scripts/script-channels.ts',
    text: 'name.startsWith(text.toLowerCase())',
    becomes: 'false',
  },
  {
    name: 'a script that passes redis.call on counts as not publishing',
    file: 'src/redis/commands/scripts/script-channels.ts',
    text: 'if (api === undefined) return ANY_CALL;',
    becomes: 'if (api === undefined) return [];',
  },
  {
    name: 'an unknown script counts as not publishing',
    file: 'src/redis/routing/publishing-commands.ts',
    text: 'if (script === undefined) return ALL_TOPICS;',
    becomes: 'if (script === undefined) return NO_TOPICS;',
  },
  {
    name: 'a repeated call announces the channels of a replaced library',
    file: 'src/redis/routing/leader-call.ts',
    text: 'this.topics = findExpectedTopics(this.call, this.#work);',
    becomes: '',
  },
  {
    name: 'a confirmation does not wait for a plain write',
    file: 'src/redis/routing/publishing-commands.ts',
    text: 'publisher.openCommands.open(command);',
    becomes: '',
  },
  {
    name: 'a confirmation does not wait for a blocked command that was served',
    file: OPEN_COMMANDS,
    text: 'await reads.get(slotId);',
    becomes: '',
  },
  {
    name: 'a confirmation does not wait for due expiries',
    file: OPEN_COMMANDS,
    text: 'expiries?.reportDue(id) ?? []',
    becomes: '[]',
  },
  {
    name: 'the death of a publishing node disconnects no subscriber',
    file: 'src/redis/services/pubsub/sources.ts',
    text: 'const topics = source.activeTopics;',
    becomes: 'const topics = NO_TOPICS;',
  },
  {
    name: 'a late event is delivered after its successor',
    file: INBOX,
    text: 'if (this.#isOvertaken(publication)) return 0;',
    becomes: '',
  },
  {
    name: 'batches of messages are given up silently',
    file: 'src/redis/services/pubsub/sources.ts',
    text: 'batch.lostAgeMs !== undefined',
    becomes: 'false',
  },
];
