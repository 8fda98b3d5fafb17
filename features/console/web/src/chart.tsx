// One series of the last hour. The pointer or the arrow keys pick a step.

import { useState } from "preact/hooks";
import { clock, duration, NONE, rate, size, speed } from "./format";
import type { Figures, Traffic } from "./types";

/** A node that has just started fills the width after so many steps. */
const FEWEST_STEPS = 18;

interface Props<T> {
  name: string;
  of: Figures<T>;
  series: keyof T;
  format: (value: number | null | undefined) => string;
  color: number;
}

export function Chart<T>({ name, of, series, format, color }: Props<T>) {
  const [picked, pick] = useState<number>();
  const all = of.hour.series[series];
  const first = all.findIndex((it) => it !== null);
  // Steps since the first value. The line passes over those of them that have none.
  const known = first < 0 ? 0 : all.length - first;
  const values = all.slice(-Math.max(known, FEWEST_STEPS));
  const last = Math.max(values.length - 1, 1);
  const top = ceiling(Math.max(0, ...values.map((it) => it ?? 0)));
  const x = (step: number) => (100 * step) / last;
  const y = (value: number) => 100 - (100 * value) / top;
  const line = values.flatMap((it, step) => (it === null ? [] : `${x(step).toFixed(2)},${y(it).toFixed(2)}`));
  const step = Math.min(picked ?? last, last);
  const when = step === last ? "now" : clock(of.hour.end_ms - (last - step) * of.hour.step_ms);
  const clamp = (to: number) => pick(Math.max(0, Math.min(Math.round(to), last)));

  function move(event: KeyboardEvent) {
    const to = { ArrowLeft: step - 1, ArrowRight: step + 1, PageUp: step + 30, PageDown: step - 30, Home: 0, End: last }[event.key];
    if (to === undefined) return;
    event.preventDefault();
    clamp(to);
  }

  return (
    <section class={`card chart color-${color}`}>
      <h2>{name}</h2>
      <p class="figure">
        {format(values[step])} <span class="dim">{when}</span>
      </p>
      <div
        class="plot"
        tabIndex={0}
        role="slider"
        aria-label={`${name} over time`}
        aria-valuemin={0}
        aria-valuemax={last}
        aria-valuenow={step}
        aria-valuetext={`${format(values[step])}, ${when}`}
        onKeyDown={move}
        onBlur={() => pick(undefined)}
        onPointerLeave={() => pick(undefined)}
        onPointerMove={(event) => {
          const box = event.currentTarget.getBoundingClientRect();
          clamp(((event.clientX - box.left) / box.width) * last);
        }}
      >
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
          <path class="grid" d="M0,0H100M0,50H100M0,100H100" />
          {line.length > 0 && <path class="area" d={`M${x(values.length - known)},100L${line.join("L")}V100Z`} />}
          {line.length > 0 && <path class="line" d={`M${line.join("L")}h0`} />}
          {picked !== undefined && <path class="cursor" d={`M${x(step)},0V100`} />}
        </svg>
      </div>
      <p class="axis dim">
        <span>{values.length ? `last ${duration((values.length * of.hour.step_ms) / 1000)}` : NONE}</span>
        <span>scale 0 to {format(top)}</span>
      </p>
    </section>
  );
}

/** The next round number. */
function ceiling(value: number): number {
  const unit = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return unit * ([1, 2, 3, 4, 5, 6, 8].find((it) => it * unit >= value) ?? 10);
}

export const TrafficCharts = ({ of }: { of: Figures<Traffic> }) => (
  <div class="charts">
    <Chart name="Records in" of={of} series="records_in_per_s" format={(it) => (it == null ? NONE : `${rate(it)}/s`)} color={1} />
    <Chart name="Bytes in" of={of} series="bytes_in_per_s" format={speed} color={2} />
    <Chart name="Bytes out" of={of} series="bytes_out_per_s" format={speed} color={3} />
    <Chart name="On disk" of={of} series="bytes" format={size} color={4} />
  </div>
);
