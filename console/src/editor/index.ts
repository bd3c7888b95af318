/** The editor, in a file of its own that is loaded when a value is first shown. */
import {
  defaultKeymap,
  deleteCharBackwardStrict,
  history,
  historyKeymap,
  insertNewline,
} from "@codemirror/commands";
import { json } from "@codemirror/lang-json";
import { yaml } from "@codemirror/lang-yaml";
import {
  HighlightStyle,
  bracketMatching,
  foldGutter,
  foldKeymap,
  syntaxHighlighting,
} from "@codemirror/language";
import { unifiedMergeView } from "@codemirror/merge";
import { highlightSelectionMatches, search, searchKeymap } from "@codemirror/search";
import { EditorState, Prec, type Extension } from "@codemirror/state";
import {
  Decoration,
  EditorView,
  MatchDecorator,
  ViewPlugin,
  drawSelection,
  highlightSpecialChars,
  highlightTrailingWhitespace,
  keymap,
  lineNumbers,
} from "@codemirror/view";
import { tags } from "@lezer/highlight";

import { INVISIBLE, nameOfInvisible, spelledOut } from "../model/bytes";

export type Language = "text" | "json" | "yaml";

export interface EditorOptions {
  text: string;
  /** Show how the text differs from this one. */
  before?: string | undefined;
  language: Language;
  /** What a screen reader calls it. */
  label: string;
  /** Takes the focus when it is mounted. */
  hasFocus?: boolean;
  /** Left out: it can only be read. */
  onChange?: ((text: string) => void) | undefined;
}

const THEME = EditorView.theme({
  "&": { color: "var(--text)", backgroundColor: "var(--field)", fontSize: "13px", height: "100%" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.55" },
  ".cm-content": { caretColor: "var(--text)", padding: "8px 0" },
  ".cm-cursor": { borderLeftColor: "var(--text)" },
  ".cm-gutters": { backgroundColor: "var(--field)", color: "var(--faint)", border: "none" },
  "&.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground, .cm-selectionBackground": {
    backgroundColor: "var(--selection)",
  },
  ".cm-trailingSpace": { backgroundColor: "var(--warn-soft)", boxShadow: "inset 0 -1px var(--warn)" },
  ".cm-specialChar": {
    padding: "0 3px",
    borderRadius: "3px",
    backgroundColor: "var(--warn-soft)",
    color: "var(--warn)",
    fontSize: "11px",
  },
  ".cm-selectionMatch": { backgroundColor: "var(--selection)" },
  ".cm-panels": { backgroundColor: "var(--panel)", color: "var(--text)" },
  ".cm-panels.cm-panels-bottom": { borderTop: "1px solid var(--line)" },
  ".cm-textfield, .cm-button": {
    backgroundColor: "var(--field)",
    backgroundImage: "none",
    color: "var(--text)",
    border: "1px solid var(--line-strong)",
    borderRadius: "4px",
  },
  ".cm-foldPlaceholder": { backgroundColor: "var(--hover)", border: "none", color: "var(--faint)" },
  "&.cm-merge-b .cm-changedLine, .cm-insertedLine": {
    backgroundColor: "var(--added)",
    textDecoration: "none",
  },
  ".cm-deletedChunk": { backgroundColor: "var(--removed)", paddingLeft: "6px" },
  ".cm-deletedChunk .cm-deletedLine, .cm-deletedLine del": { textDecoration: "none" },
  "&.cm-merge-b .cm-changedText": { background: "var(--added-text)" },
  ".cm-deletedChunk .cm-deletedText": { background: "var(--removed-text)" },
  ".cm-collapsedLines": {
    background: "var(--hover)",
    color: "var(--faint)",
    padding: "4px 12px",
    cursor: "pointer",
  },
});

const COLOURS = HighlightStyle.define([
  { tag: [tags.propertyName, tags.definition(tags.propertyName)], color: "var(--code-name)" },
  { tag: [tags.string, tags.content], color: "var(--code-string)" },
  { tag: [tags.number, tags.bool, tags.null, tags.keyword, tags.atom], color: "var(--code-atom)" },
  { tag: tags.comment, color: "var(--faint)", fontStyle: "italic" },
]);

function languageOf(language: Language): Extension {
  if (language === "json") return json();
  return language === "yaml" ? yaml() : [];
}

function difference(before: string | undefined): Extension {
  if (before === undefined) return [];
  return unifiedMergeView({
    original: spelledOut(before),
    mergeControls: false,
    gutter: true,
    collapseUnchanged: { margin: 3, minSize: 6 },
  });
}

/**
 * What ends a line: CR LF where every line of an edited text does, so that new ones do too. Otherwise
 * LF, and a CR is a character like any other. The default would turn them all into LF.
 */
function lineSeparator({ text, onChange }: EditorOptions): Extension {
  const isCrLf = onChange !== undefined && text.includes("\r\n") && !/(?<!\r)\n/.test(text);
  return EditorState.lineSeparator.of(isCrLf ? "\r\n" : "\n");
}

const TABS = new MatchDecorator({ regexp: /\t/g, decoration: Decoration.mark({ class: "cm-highlightTab" }) });

/** The library's own marks every space too. */
const MARK_TABS = ViewPlugin.define(
  (view) => ({
    marks: TABS.createDeco(view),
    update(update) {
      this.marks = TABS.updateDeco(update, this.marks);
    },
  }),
  { decorations: ({ marks }) => marks },
);

function invisibles(): Extension {
  const render = (code: number) => {
    const mark = document.createElement("span");
    mark.className = "cm-specialChar";
    mark.textContent = nameOfInvisible(code);
    return mark;
  };
  return [
    highlightSpecialChars({ specialChars: INVISIBLE, render }),
    MARK_TABS,
    highlightTrailingWhitespace(),
  ];
}

function typeTab(view: EditorView): boolean {
  const { empty } = view.state.selection.main;
  if (empty)
    view.dispatch(view.state.replaceSelection("\t"), { userEvent: "input.type", scrollIntoView: true });
  return empty;
}

function writing(onChange: EditorOptions["onChange"]): Extension {
  if (onChange === undefined) return [EditorState.readOnly.of(true)];
  return [
    history(),
    // Nothing is indented or trimmed: only what is typed changes.
    Prec.high(
      keymap.of([
        { key: "Enter", run: insertNewline, shift: insertNewline },
        { key: "Backspace", run: deleteCharBackwardStrict },
        // Escape, then Tab leaves the editor: the help page says so.
        { key: "Tab", run: typeTab },
      ]),
    ),
    keymap.of(historyKeymap),
    EditorView.clipboardInputFilter.of((text, { lineBreak }) =>
      lineBreak === "\n" ? text : text.replace(/\r?\n/g, lineBreak),
    ),
    EditorView.updateListener.of((update) => {
      if (update.docChanged) onChange(update.state.sliceDoc());
    }),
  ];
}

/**
 * Mounts an editor in a shadow root of `host`, where its styles are adopted style sheets: a page's
 * policy forbids the `<style>` elements that it would write elsewhere. Returns how to remove it.
 */
export function mount(host: HTMLElement, options: EditorOptions): () => void {
  const root = host.shadowRoot ?? host.attachShadow({ mode: "open" });
  const view = new EditorView({
    root,
    parent: root,
    state: EditorState.create({
      // Removed lines are drawn without marks, so a difference has them in its text.
      doc: options.before === undefined ? options.text : spelledOut(options.text),
      extensions: [
        lineSeparator(options),
        options.before === undefined ? invisibles() : [],
        lineNumbers(),
        foldGutter(),
        drawSelection(),
        bracketMatching(),
        highlightSelectionMatches(),
        search(),
        keymap.of([...defaultKeymap, ...searchKeymap, ...foldKeymap]),
        EditorView.lineWrapping,
        EditorView.contentAttributes.of({ "aria-label": options.label, tabindex: "0" }),
        THEME,
        syntaxHighlighting(COLOURS),
        languageOf(options.language),
        difference(options.before),
        writing(options.onChange),
      ],
    }),
  });
  if (options.hasFocus) view.focus();
  return () => view.destroy();
}
