import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";

import type { Pair } from "../../api/keys";
import { readable, textFromBytes } from "../../model/bytes";
import { formatOf, languageOf, shownAs, type Format } from "../../model/values";
import { Code } from "../../parts/Code";
import { Segments } from "../../parts/fields";
import { Copy } from "../../parts/small";

const FORMATS = [
  ["text", "Text"],
  ["json", "JSON"],
  ["yaml", "YAML"],
  ["hex", "Hex"],
] as const;

const OBJECT_FORMATS = [["kubernetes", "Kubernetes"], FORMATS[3]] as const;

interface ValueViewProps {
  pair: Pair;
  /** What can be done with the value. */
  children?: ComponentChildren;
}

export function ValueView({ pair, children }: ValueViewProps) {
  const detected = useMemo(() => formatOf(pair.key, pair.value), [pair]);
  const [format, setFormat] = useState<Format>(detected);
  // A value may have a million characters, and the page around it is drawn often.
  const text = useMemo(() => shownAs(format, pair.value), [format, pair]);
  const plain = useMemo(() => textFromBytes(pair.value), [pair]);
  const isObject = detected === "kubernetes";
  const isText = plain !== null && !isObject;
  return (
    <>
      <div class="value-bar">
        <Segments
          label="Show the value as"
          value={isText || isObject ? format : "hex"}
          options={isObject ? OBJECT_FORMATS : isText ? FORMATS : FORMATS.slice(3)}
          onChange={setFormat}
        />
        <span class="grow" />
        {isText && <Copy text={plain} what="the value" />}
        {format === "kubernetes" && <Copy text={text} what="the decoded object" />}
        {children}
      </div>
      {pair.value === "" ? (
        <p class="faint">The value is empty.</p>
      ) : (
        <Code text={text} language={languageOf(format)} label={`Value of ${readable(pair.key)}`} />
      )}
    </>
  );
}
