/** The last 15 minutes. The pointer or the arrow keys select one sample in all plots. */

import { useMemo, useRef, useState } from "preact/hooks"
import type { Sample, Stats } from "../../api/types"
import { bytes, clamp, duration, MINUTE, number, time } from "../../format"

/** The plots of a server that has just started cover less time, so that its data fills them. */
const WINDOWS_MS = [1.5, 3, 6, 15].map((minutes) => minutes * MINUTE * 1000)

/** The coordinates of a plot. The top margin keeps its line inside. */
const [WIDTH, HEIGHT, MARGIN] = [900, 60, 4]

type Series = (sample: Sample) => number | null

interface Plot {
  name: string
  unit: string
  /** The second one is dashed. */
  series: Series[]
  format: (value: number) => string
  /** From 0.1 to 1,000, instead of from 0 to the largest value. */
  isLogarithmic?: boolean
}

const PLOTS: Plot[] = [
  {
    name: "Messages / appends",
    unit: "a second",
    series: [(it) => it.messages_per_second, (it) => it.appends_per_second],
    format: number,
  },
  { name: "Data appended", unit: "a second", series: [(it) => it.bytes_per_second], format: bytes },
  {
    name: "Time to acknowledge",
    unit: "ms, p50 / p99",
    series: [(it) => it.ack_p50_ms, (it) => it.ack_p99_ms],
    format: number,
    isLogarithmic: true,
  },
  { name: "Live readers", unit: "", series: [(it) => it.live_readers], format: number },
  {
    name: "Errors: refused / failed",
    unit: "in 2 s",
    series: [(it) => it.refused, (it) => it.failed],
    format: number,
  },
]

const KEY_STEPS: Record<string, number> = {
  ArrowLeft: -1,
  ArrowRight: 1,
  PageUp: -30,
  PageDown: 30,
  Home: -Infinity,
  End: Infinity,
}

export function Plots({ stats: { samples, now_ms } }: { stats: Stats }) {
  const [selectedMs, setSelectedMs] = useState(Infinity)
  const axis = useRef<HTMLOListElement>(null)
  const [last, end] = [samples.length - 1, samples.at(-1)?.at_ms ?? now_ms]
  const spanMs = end - (samples[0]?.at_ms ?? end)
  const windowMs = WINDOWS_MS.find((ms) => ms >= spanMs) ?? spanMs
  const found = samples.findIndex((sample) => sample.at_ms >= selectedMs)
  const index = found < 0 ? last : found
  const sample = samples[index]
  const moment = sample && index < last ? time(sample.at_ms) : "now"
  const { offsetLeft = 0, offsetWidth = 1 } = axis.current ?? {}
  const cursorPx = offsetLeft + offsetWidth * (1 - (end - (sample?.at_ms ?? end)) / windowMs)

  function point(event: PointerEvent) {
    const { right = 0 } = axis.current?.getBoundingClientRect() ?? {}
    setSelectedMs(end - ((right - event.clientX) / offsetWidth) * windowMs)
  }
  function step(event: KeyboardEvent) {
    const by = KEY_STEPS[event.key]
    if (!by) return
    event.preventDefault()
    setSelectedMs(samples.slice(0, -1)[Math.max(index + by, 0)]?.at_ms ?? Infinity)
  }
  const values = PLOTS.map((plot) => `${plot.name} ${valueText(plot, sample)} ${plot.unit}`)
  return (
    <div
      class="plots"
      role="slider"
      tabIndex={0}
      aria-label="Moment in the last 15 minutes"
      aria-valuemin={0}
      aria-valuemax={Math.max(last, 0)}
      aria-valuenow={Math.max(index, 0)}
      aria-valuetext={`${moment}: ${values.join(", ")}`}
      onPointerMove={point}
      onPointerLeave={() => setSelectedMs(Infinity)}
      onKeyDown={step}
    >
      {PLOTS.map((plot) => (
        <div key={plot.name} class="plot">
          <p>
            {plot.name}
            <b>
              <span>{valueText(plot, sample)}</span> <small>{plot.unit}</small>
            </b>
          </p>
          <Lines plot={plot} samples={samples} end={end} windowMs={windowMs} />
        </div>
      ))}
      <div class="times">
        <ol ref={axis}>
          {[3, 2, 1].map((thirds) => (
            <li key={thirds}>
              {duration((windowMs * thirds) / 3)}
              {thirds === 3 && " ago"}
            </li>
          ))}
          <li>now</li>
        </ol>
      </div>
      {index < last && (
        <div class="cursor" style={{ left: `${cursorPx}px` }}>
          <span>{moment}</span>
        </div>
      )}
    </div>
  )
}

function valueText({ series, format }: Plot, sample?: Sample): string {
  const values = series.map((read) => (sample ? read(sample) : null))
  return values.map((value) => (value === null ? "–" : format(value))).join(" / ")
}

interface LinesProps {
  plot: Plot
  samples: Sample[]
  /** The time at the right edge. */
  end: number
  windowMs: number
}

function Lines(props: LinesProps) {
  const { plot, samples } = props
  const { top, lines } = useMemo(() => draw(props), [plot, samples])
  const [first = [], second = []] = lines
  const line = (runs: Point[][]) => runs.map((run) => `M${run.join("L")}h0`).join("")
  const area = first.map((run) => `M${run[0]?.[0]},${HEIGHT}L${run.join("L")}V${HEIGHT}Z`).join("")
  return (
    <>
      <svg viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
        <path class="area" d={area} />
        <path d={line(first)} />
        <path class="second" d={line(second)} />
      </svg>
      <p class="scale">
        {(plot.isLogarithmic
          ? ["1 s", "10 ms", "0.1 ms"]
          : [plot.format(top).replace(".0 ", " ")]
        ).map((label) => (
          <span>{label}</span>
        ))}
      </p>
    </>
  )
}

type Point = [x: number, y: number]

/** For each series, the runs of adjacent samples that have a value. */
function draw({ plot: { series, isLogarithmic }, samples, end, windowMs }: LinesProps) {
  const largest = Math.max(1, ...series.flatMap((read) => samples.map((it) => read(it) ?? 0)))
  const unit = 10 ** Math.floor(Math.log10(largest))
  const top = Math.ceil(largest / unit) * unit
  const share = (value: number) => (isLogarithmic ? (Math.log10(value) + 1) / 4 : value / top)
  const lines = series.map((read) => {
    const runs: Point[][] = [[]]
    for (const sample of samples) {
      const value = read(sample)
      const x = WIDTH * (1 - (end - sample.at_ms) / windowMs)
      if (value === null) runs.push([])
      else runs.at(-1)?.push([x, HEIGHT - clamp(share(value), 0, 1) * (HEIGHT - MARGIN)])
    }
    return runs.filter((run) => run.length > 0)
  })
  return { top, lines }
}
