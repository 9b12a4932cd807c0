// Asks before anything drops what the user has typed and not saved. The question is the browser's
// own, like the question before a tab closes, so it can also cover an open dialog.

import { useLayoutEffect, useRef } from 'preact/hooks';

interface Editor {
  readonly hasUnsavedChanges: boolean;
  readonly discard: () => void;
}

const editors = new Set<{ current: Editor }>();

/** Registers an editor for as long as its component is shown. */
export function useUnsavedChanges(editor: Editor): void {
  const latest = useRef(editor);
  latest.current = editor;
  useLayoutEffect(() => {
    const onUnload = (event: Event) => latest.current.hasUnsavedChanges && event.preventDefault();
    editors.add(latest);
    addEventListener('beforeunload', onUnload);
    return () => {
      editors.delete(latest);
      removeEventListener('beforeunload', onUnload);
    };
  }, []);
}

/** Discards all edits and returns true, unless the user wants to keep an unsaved edit. */
export function confirmDiscard(): boolean {
  const isUnsaved = [...editors].some(({ current }) => current.hasUnsavedChanges);
  if (isUnsaved && !confirm('Discard your unsaved changes?')) return false;
  discardEdits();
  return true;
}

export function discardEdits(): void {
  for (const editor of editors) {
    editor.current.discard();
    // The page may unload before the editor has rendered again.
    editor.current = { ...editor.current, hasUnsavedChanges: false };
  }
}
