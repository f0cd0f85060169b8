/** The parts that views share. */

import type { ComponentChildren } from "preact"
import { useEffect } from "preact/hooks"
import type { Paged } from "../api/polling"
import { Link } from "../router"
import { Name, visibleText } from "./text"

type Children = { children?: ComponentChildren }

export function useTitle(title: string): void {
  useEffect(() => {
    document.title = `${visibleText(title)} · Headwater`
  }, [title])
}

interface HeadingProps extends Children {
  title: string
  /** The address and the name of the view above. */
  parent?: [string, string]
}

/** The title of a view, with its actions as children. */
export function Heading({ title, parent, children }: HeadingProps) {
  useTitle(title)
  return (
    <div class="head">
      <h1>
        {parent && (
          <span class="path">
            <Link to={parent[0]}>
              <Name text={parent[1]} />
            </Link>
            <span class="soft"> / </span>
          </span>
        )}
        <Name text={title} />
      </h1>
      {children}
    </div>
  )
}

export const Top = (props: HeadingProps) => (
  <div class="top">
    <Heading {...props} />
  </div>
)

export const Panel = ({ title, children }: Children & { title: string }) => (
  <section aria-label={title}>
    <h2>{title}</h2>
    {children}
  </section>
)

export const Notice = ({ title, children }: Children & { title: string }) => (
  <div class="notice">
    <h2>{title}</h2>
    {children}
  </div>
)

/** Names with their values. A pair without a value is left out. */
export const Pairs = ({ pairs }: { pairs: Record<string, ComponentChildren> }) => (
  <dl class="pairs">
    {Object.entries(pairs).map(([name, value]) => value && [<dt>{name}</dt>, <dd>{value}</dd>])}
  </dl>
)

export interface Column<T> {
  /** Empty for the column of actions. */
  title: string
  /** `num` aligns to the right, and `word` does not wrap. */
  class?: string
  cell: (row: T) => ComponentChildren
}

interface TableProps<T> {
  columns: Column<T>[]
  rows?: T[]
  keyOf: (row: T) => string
  empty: ComponentChildren
}

export function Table<T>({ columns, rows, keyOf, empty }: TableProps<T>) {
  if (!rows) return null
  if (rows.length === 0) return <p class="sheet">{empty}</p>
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            {columns.map(({ title, class: classes }) => (
              <th class={classes}>{title || <span class="visually-hidden">Actions</span>}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map((it) => (
                <td class={it.title ? it.class : "actions-cell"} data-title={it.title}>
                  {it.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

export const Pager = ({ previous, next }: Paged<unknown>) =>
  previous || next ? (
    <div class="row below">
      <button type="button" data-repeats disabled={!previous} onClick={previous}>
        Previous page
      </button>
      <button type="button" data-repeats disabled={!next} onClick={next}>
        Next page
      </button>
    </div>
  ) : null
