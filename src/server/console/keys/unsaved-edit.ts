// What the user has typed into the editor of a string or a document. An edit remembers the value
// from which it began, so a reload neither drops it nor lets it overwrite another client's write.
//
//   no edit ───type──► unsaved ──save──► saved ──the key is loaded again──► no edit
//                         ▲                │
//                         └──────type──────┘

import { useState } from 'preact/hooks';
import { useUnsavedChanges } from '../ui/unsaved-changes.ts';

interface EditState<Stored, Edit> {
  readonly base: Stored;
  readonly edit: Edit;
  readonly isSaved: boolean;
}

interface EditOptions<Stored, Edit> {
  /** The value that was loaded last. */
  readonly stored: Stored;
  readonly isSame: (a: Stored, b: Stored) => boolean;
  /** Whether saving the edit would change the value. */
  readonly differs: (edit: Edit, base: Stored) => boolean;
  /** Loads `stored` again; see Loaded.refresh(). */
  readonly refresh: () => Promise<boolean>;
}

export interface UnsavedEdit<Stored, Edit> {
  /** The value that a save expects to replace. */
  readonly base: Stored;
  readonly edit: Edit | undefined;
  readonly isUnsaved: boolean;
  readonly setEdit: (edit: Edit) => void;
  readonly discard: () => void;
  /** Records that `edit` is stored as `saved`. What the user has typed since then stays unsaved. */
  readonly finishSave: (saved: Stored) => Promise<void>;
}

export function useUnsavedEdit<Stored, Edit>(
  options: EditOptions<Stored, Edit>,
): UnsavedEdit<Stored, Edit> {
  const { stored, isSame, differs, refresh } = options;
  const [state, setState] = useState<EditState<Stored, Edit>>();
  // A change of expiry gives the same value a new version.
  const base = state === undefined || isSame(state.base, stored) ? stored : state.base;
  const isUnsaved = state !== undefined && !state.isSaved && differs(state.edit, base);
  const discard = () => setState(undefined);
  useUnsavedChanges({ hasUnsavedChanges: isUnsaved, discard });
  return {
    base,
    edit: state?.edit,
    isUnsaved,
    setEdit: (edit) => setState({ base, edit, isSaved: false }),
    discard,
    async finishSave(saved) {
      setState((now) => now && { base: saved, edit: now.edit, isSaved: now.edit === state?.edit });
      if (await refresh()) setState((now) => (now?.isSaved ? undefined : now));
    },
  };
}
