import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

import { NO_BYTES, bytesFromText, concat, readable, textFromBytes, type Bytes } from "../model/bytes";

interface TextFieldProps {
  label: string;
  value: string;
  onChange: (value: string) => void;
  hint?: ComponentChildren;
  /** Why the value is not accepted. It takes the place of the hint. */
  problem?: string | undefined;
  type?: "text" | "password" | "number" | "search";
  placeholder?: string;
  isMono?: boolean;
  isRequired?: boolean;
  hasFocus?: boolean;
  /** What a password manager may do with it. */
  autoComplete?: "off" | "username" | "current-password";
}

export function TextField(props: TextFieldProps) {
  const { label, value, onChange, problem, type = "text", autoComplete = "off" } = props;
  const hint = problem ?? props.hint;
  const id = useId();
  const input = useRef<HTMLInputElement>(null);
  // The attribute works in dialogs, and otherwise only in a page that has just been opened.
  useEffect(() => {
    if (props.hasFocus) input.current?.focus();
  }, []);
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        ref={input}
        id={id}
        // Preact's types know an element for each kind; what is used here is the same for all.
        type={type as "text"}
        value={value}
        placeholder={props.placeholder}
        class={props.isMono ? "mono" : undefined}
        required={props.isRequired ?? false}
        autoFocus={props.hasFocus ?? false}
        autoComplete={autoComplete}
        spellcheck={false}
        autoCapitalize="none"
        aria-invalid={problem !== undefined}
        aria-describedby={hint === undefined ? undefined : `${id}-hint`}
        onInput={(event) => onChange(event.currentTarget.value)}
      />
      {hint !== undefined && (
        <p id={`${id}-hint`} class={problem === undefined ? "hint" : "hint problem"}>
          {hint}
        </p>
      )}
    </div>
  );
}

interface KeyFieldProps extends Omit<TextFieldProps, "value" | "onChange"> {
  initial: Bytes;
  onChange: (bytes: Bytes) => void;
}

/** A key or a prefix. If a line of text cannot hold `initial`, that stays, and what is typed follows it. */
export function KeyField({ initial, onChange, label, ...rest }: KeyFieldProps) {
  const typable = /[\r\n]/.test(initial) ? null : textFromBytes(initial);
  const fixed = typable === null ? initial : NO_BYTES;
  const [text, setText] = useState(typable ?? "");
  const change = (typed: string) => {
    setText(typed);
    onChange(concat(fixed, bytesFromText(typed)));
  };
  const whole = fixed === "" ? label : `${label} ${readable(fixed)} and then`;
  return <TextField {...rest} label={whole} value={text} onChange={change} isMono />;
}

interface ChoiceProps<T extends string> {
  label: string;
  value: T;
  options: readonly (readonly [value: T, name: string])[];
  onChange: (value: T) => void;
  isLabelHidden?: boolean;
}

export function Choice<T extends string>({ label, value, options, onChange, isLabelHidden }: ChoiceProps<T>) {
  const id = useId();
  const choose = (text: string) => {
    const chosen = options.find(([option]) => option === text);
    if (chosen !== undefined) onChange(chosen[0]);
  };
  return (
    <div class="field">
      <label for={id} class={isLabelHidden ? "hidden" : undefined}>
        {label}
      </label>
      <select id={id} value={value} onChange={(event) => choose(event.currentTarget.value)}>
        {options.map(([option, name]) => (
          <option key={option} value={option} selected={option === value}>
            {name}
          </option>
        ))}
      </select>
    </div>
  );
}

interface CheckProps {
  label: ComponentChildren;
  isChecked: boolean;
  onChange: (isChecked: boolean) => void;
}

export function Check({ label, isChecked, onChange }: CheckProps) {
  return (
    <label class="check">
      <input
        type="checkbox"
        checked={isChecked}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />
      <span>{label}</span>
    </label>
  );
}

interface SegmentsProps<T extends string> {
  label: string;
  value: T;
  options: readonly (readonly [value: T, name: string])[];
  onChange: (value: T) => void;
}

/** A few choices side by side, of which one holds. */
export function Segments<T extends string>({ label, value, options, onChange }: SegmentsProps<T>) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {options.map(([option, name]) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {name}
        </button>
      ))}
    </div>
  );
}
