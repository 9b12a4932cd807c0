// The dialog that creates a key of any type with its first value or element.

import { useState } from 'preact/hooks';
import { encodeKeyName, type KeyName, saveKey } from '../api/key-access.ts';
import { NodeError } from '../api/node-api.ts';
import { type Command, runAtomically, runCommand, runCommands } from '../api/redis.ts';
import { useUser } from '../shell/contexts.ts';
import { bytesOfText } from '../text/value-text.ts';
import { dropdown, field } from '../ui/components.ts';
import { dialog } from '../ui/dialog.ts';
import type { FormValues } from '../ui/hooks.ts';
import { type Child, div, input, textarea } from '../ui/tags.ts';
import { COLLECTIONS, type CollectionView, elementFields } from './collection-types.ts';
import { NEW_DOCUMENT } from './document-editor.ts';
import { expiryFields, ttlOfForm } from './expiry.ts';
import { TYPE_NAMES } from './key-summary.ts';

/** Returns how a key of the type gets its first content; undefined for a string. */
function additionOf(type: string): CollectionView['add'] | undefined {
  return type === 'json' ? NEW_DOCUMENT : COLLECTIONS[type]?.add;
}

export function creatableTypes(may: (command: string) => boolean): string[] {
  return Object.keys(TYPE_NAMES).filter((type) => may(additionOf(type)?.right ?? 'kv.put'));
}

interface NewKeyProps {
  readonly keyspace: string;
  readonly onCreated: (name: KeyName) => void;
}

export function NewKeyDialog({ keyspace, onCreated }: NewKeyProps): Child {
  const { may, keyPatterns } = useUser();
  const types = creatableTypes(may);
  const [type, setType] = useState(types[0] ?? 'string');
  const addition = additionOf(type);
  const submit = async (values: FormValues) => {
    const name: KeyName = { key: values('key'), encoding: 'utf8' };
    const key = bytesOfText(name.key);
    const ttlMs = ttlOfForm(values);
    if (may('exists') && (await runCommand(['EXISTS', key], { keyspace, isRead: true })) !== 0n) {
      throw new NodeError(409, 'This key already exists', 'Choose another name, or open the key.');
    }
    if (addition === undefined) {
      await saveKey(
        keyspace,
        encodeKeyName(name),
        { context: undefined },
        { value: values('value'), ttlMs },
      );
    } else {
      const expiry: Command[] = ttlMs === undefined ? [] : [['PEXPIRE', key, ttlMs]];
      const commands = [addition.command(key, values), ...expiry];
      await (may('exec') ? runAtomically : runCommands)(commands, { keyspace });
    }
    onCreated(name);
    return 'Key created';
  };
  const placeholder = keyPatterns.includes('*') ? 'user:1' : keyPatterns[0];
  return dialog({
    title: `New key in ${keyspace}`,
    submitText: 'Create',
    submit,
    body: [
      field('Name', input({ name: 'key', class: 'mono', required: true, placeholder })),
      field(
        'Type',
        dropdown(
          types.map((each) => [each, TYPE_NAMES[each] ?? each]),
          type,
          setType,
        ),
      ),
      div(
        { class: 'stack', key: type },
        addition
          ? elementFields(addition.fields)
          : field('Value', textarea({ name: 'value', rows: 5, spellcheck: false })),
      ),
      may('pexpire') && expiryFields('No expiry'),
    ],
  });
}
