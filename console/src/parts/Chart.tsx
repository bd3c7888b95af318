import { useState } from "preact/hooks";

import { preferences } from "../app/preferences";
import { timeOfDay } from "../model/words";

export interface Line {
  name: string;
  tone: "first" | "second" | "third";
  values: number[];
}

interface ChartProps {
  title: string;
  /** When each value was taken, in seconds since 1970; oldest first. */
  times: number[];
  lines: Line[];
  inWords: (value: number) => string;
}

const WIDTH = 600;
const HEIGHT = 110;
/** Keeps the labels of an idle chart distinct. */
const SCALE_MIN = 2;

/** Rounds up to 1, 2 or 5 times a power of ten, so that the scale is readable and stable. */
function roundUp(value: number): number {
  if (value <= SCALE_MIN) return SCALE_MIN;
  const power = 10 ** Math.floor(Math.log10(value));
  return ([1, 2, 5, 10].find((step) => step * power >= value) ?? 10) * power;
}

/** Lines over time. What is under the pointer is told in figures; without one, what was last. */
export function Chart({ title, times, lines, inWords }: ChartProps) {
  const [pointed, setPointed] = useState<number | null>(null);
  const { zone } = preferences.value;
  const last = times.length - 1;
  const shown = Math.min(pointed ?? last, last);
  const top = roundUp(Math.max(0, ...lines.flatMap(({ values }) => values)));
  const x = (index: number) => (last <= 0 ? WIDTH : (index / last) * WIDTH);
  const y = (value: number) => HEIGHT - (value / top) * HEIGHT;
  const path = (values: number[]) =>
    values.map((value, index) => `${x(index).toFixed(1)},${y(value).toFixed(1)}`).join(" ");
  const clock = (index: number) => timeOfDay(new Date((times[index] ?? 0) * 1_000), zone);
  const point = (event: PointerEvent & { currentTarget: Element }) => {
    const box = event.currentTarget.getBoundingClientRect();
    setPointed(Math.round(((event.clientX - box.left) / box.width) * last));
  };
  const legend = lines.map(({ name, values }) => `${name} ${inWords(values[last] ?? 0)}`).join(", ");
  return (
    <figure class="chart">
      <figcaption>
        <span class="chart-title">{title}</span>
        <span class="chart-time faint">{last < 0 ? "" : pointed === null ? "now" : clock(shown)}</span>
      </figcaption>
      <div class="chart-legend">
        {lines.map(({ name, tone, values }) => (
          <span key={name} class={`legend ${tone}`}>
            {name} <b>{inWords(values[shown] ?? 0)}</b>
          </span>
        ))}
      </div>
      <div class="chart-plot">
        <div class="chart-scale faint" aria-hidden="true">
          <span>{inWords(top)}</span>
          <span>{inWords(top / 2)}</span>
          <span>0</span>
        </div>
        <svg
          viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
          preserveAspectRatio="none"
          role="img"
          aria-label={`${title} in the last hour. Now: ${legend}.`}
          onPointerMove={point}
          onPointerLeave={() => setPointed(null)}
        >
          <line class="grid" x1="0" x2={WIDTH} y1={y(top)} y2={y(top)} />
          <line class="grid" x1="0" x2={WIDTH} y1={y(top / 2)} y2={y(top / 2)} />
          <line class="grid" x1="0" x2={WIDTH} y1={y(0)} y2={y(0)} />
          {lines.map(({ name, tone, values }) => (
            <polyline key={name} class={tone} points={path(values)} />
          ))}
          {pointed !== null && <line class="pointer" x1={x(shown)} x2={x(shown)} y1="0" y2={HEIGHT} />}
        </svg>
        <div class="chart-axis faint" aria-hidden="true">
          {last >= 0 &&
            [0, Math.round(last / 2), last].map((index, tick) => <span key={tick}>{clock(index)}</span>)}
        </div>
      </div>
    </figure>
  );
}
