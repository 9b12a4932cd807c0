// Deletes all keys that match a pattern. The keys are counted and sampled first, and nothing is
// deleted before the user has confirmed that count.

import { useState } from 'preact/hooks';
import { bytesOfKey, type KeyName, listKeys, scannedShare } from '../api/key-access.ts';
import { runCommands } from '../api/redis.ts';
import { formatAmount, sum } from '../text/formatting.ts';
import { field, meter, notice, renderKeyName } from '../ui/components.ts';
import { dialog } from '../ui/dialog.ts';
import { onText } from '../ui/hooks.ts';
import { type Child, code, input, li, p, ul } from '../ui/tags.ts';

const SAMPLE_KEYS = 5;
const KEYS_PER_REQUEST = 500;

interface Progress {
  readonly stage: 'counting' | 'counted' | 'deleting' | 'stopped';
  readonly count: number;
  readonly share: number;
  readonly sample: readonly KeyName[];
}

interface BulkDeleteProps {
  readonly keyspace: string;
  readonly pattern: string;
  readonly onChange: () => void;
}

async function* scanAll(keyspace: string, match: string, signal: AbortSignal) {
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page = await listKeys(keyspace, { match, cursor, signal });
    cursor = page.next;
    yield { keys: page.keys, share: scannedShare(cursor) };
  }
}

export function BulkDeleteDialog({ keyspace, onChange, ...initial }: BulkDeleteProps): Child {
  const [pattern, setPattern] = useState(initial.pattern);
  const [progress, setProgress] = useState<Progress>();
  const count = async (signal: AbortSignal) => {
    let now: Progress = { stage: 'counting', count: 0, share: 0, sample: [] };
    setProgress(now);
    try {
      for await (const { keys, share } of scanAll(keyspace, pattern, signal)) {
        const sample = [...now.sample, ...keys].slice(0, SAMPLE_KEYS);
        now = {
          stage: share === 1 ? 'counted' : 'counting',
          count: now.count + keys.length,
          share,
          sample,
        };
        setProgress(now);
      }
    } finally {
      if (now.stage !== 'counted') setProgress(undefined);
    }
    return undefined;
  };
  const remove = async (signal: AbortSignal) => {
    let now: Progress = { stage: 'deleting', count: 0, share: 0, sample: [] };
    setProgress(now);
    try {
      for await (const { keys, share } of scanAll(keyspace, pattern, signal)) {
        for (let at = 0; at < keys.length; at += KEYS_PER_REQUEST) {
          const commands = keys
            .slice(at, at + KEYS_PER_REQUEST)
            .map((name) => ['DEL', bytesOfKey(name)]);
          const replies = await runCommands(commands, { keyspace, signal });
          now = { ...now, count: now.count + sum(replies.map(Number)) };
          setProgress(now);
        }
        now = { ...now, share };
        setProgress(now);
      }
      return `Deleted ${formatAmount(now.count, 'key')}`;
    } finally {
      setProgress({ ...now, stage: 'stopped' });
      onChange();
    }
  };
  const edit = (text: string) => {
    setPattern(text);
    setProgress(undefined);
  };
  const isBusy = progress?.stage === 'counting' || progress?.stage === 'deleting';
  const isCounted = progress?.stage === 'counted' && progress.count > 0;
  const control = input({
    class: 'mono',
    value: pattern,
    onInput: onText(edit),
    required: true,
    readOnly: isBusy,
    placeholder: 'session:*',
  });
  return dialog({
    title: `Delete keys in ${keyspace}`,
    body: [
      field('Pattern', control, 'As in SCAN: *, ? and [a-z] are wildcards.'),
      progress && renderProgress(progress),
    ],
    isDangerous: isCounted,
    submitText: isCounted ? `Delete ${formatAmount(progress.count, 'key')}` : 'Count keys',
    submit: (_, signal) => (isCounted ? remove(signal) : count(signal)),
  });
}

function renderProgress({ stage, count, share, sample }: Progress): Child {
  const keys = formatAmount(count, 'key');
  if (stage === 'stopped') return p(`The deletion stopped after at least ${keys}.`);
  if (stage === 'counting') return [meter(share, 'Keyspace scanned'), p(`Found ${keys} so far…`)];
  if (stage === 'deleting')
    return [
      meter(share, 'Keyspace scanned'),
      p(`Deleted ${keys} so far. Cancel stops, and restores nothing.`),
    ];
  if (count === 0) return p('No key matches.');
  return [
    ul(
      { class: 'sample' },
      sample.map((name) => li(code(renderKeyName(name)))),
      count > sample.length && li('…'),
    ),
    notice(
      'warning',
      `This deletes ${keys}, and any matching keys written meanwhile. It cannot be undone.`,
    ),
  ];
}
