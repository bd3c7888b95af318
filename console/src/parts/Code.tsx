import { useEffect, useRef, useState } from "preact/hooks";

import type { EditorOptions } from "../editor";
import { ErrorNotice, Loading } from "./notices";

interface CodeProps extends EditorOptions {
  isTall?: boolean;
}

/** A text with line numbers and colours, to read or to edit. The text is only taken when it is mounted. */
export function Code({ isTall = false, ...options }: CodeProps) {
  const host = useRef<HTMLDivElement>(null);
  const [error, setError] = useState<unknown>(null);
  const [isMounted, setMounted] = useState(false);
  const latest = useRef(options);
  latest.current = options;
  const isWritable = options.onChange !== undefined;
  // An editor keeps its own text: what it told must not mount it anew.
  const shown = isWritable ? null : options.text;

  useEffect(() => {
    let unmount: (() => void) | null = null;
    let isGone = false;
    import("../editor").then(({ mount }) => {
      if (isGone || host.current === null) return;
      const { onChange, ...rest } = latest.current;
      const tell = onChange === undefined ? undefined : (text: string) => latest.current.onChange?.(text);
      unmount = mount(host.current, { ...rest, onChange: tell });
      setMounted(true);
    }, setError);
    return () => {
      isGone = true;
      unmount?.();
    };
  }, [isWritable, shown, options.before, options.language]);

  if (error !== null) return <ErrorNotice error={error} />;
  return (
    <div ref={host} class={isTall ? "code tall" : "code"}>
      {!isMounted && <Loading what="the editor" />}
    </div>
  );
}
