/** Buttons, fields and dialogs. */

import type { ComponentChildren } from "preact"
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks"
import { refresh } from "../api/polling"
import { describe } from "../api/session"
import { Alert } from "./text"

type Children = { children?: ComponentChildren }

/** The text of a form's field. */
export type Fields = ((name: string) => string) & { data: FormData }

const fieldsOf = (data: FormData): Fields =>
  Object.assign((name: string) => String(data.get(name) ?? ""), { data })

/** Runs one request at a time, keeps its error, and refreshes the page after it. */
export function useAction() {
  const [state, setState] = useState<{ isBusy?: boolean; error?: string }>({})
  // The state changes only with the next render, and another event can come before that.
  const isRunning = useRef(false)
  async function run(action: () => unknown): Promise<void> {
    if (isRunning.current) return
    isRunning.current = true
    setState({ isBusy: true })
    try {
      await action()
      setState({})
    } catch (error) {
      setState({ error: describe(error) })
    } finally {
      isRunning.current = false
      refresh()
    }
  }
  const submit = (action: (fields: Fields) => unknown) => (event: SubmitEvent) => {
    event.preventDefault()
    const data = new FormData(event.currentTarget as HTMLFormElement)
    return run(() => action(fieldsOf(data)))
  }
  return { ...state, run, submit }
}

export function ActionButton(props: Children & { class?: string; action: () => unknown }) {
  const { run, error } = useAction()
  return (
    <>
      <button type="button" class={props.class} onClick={() => run(props.action)}>
        {props.children}
      </button>
      <Alert text={error} />
    </>
  )
}

/** What an action would do, which the user has to accept. */
export interface Question {
  sentences: ComponentChildren[]
  /** Replaces the text of the dialog's button. */
  confirm?: string
  /** Replaces the dialog's action, to do exactly what the sentences say. */
  action?: () => unknown
}

export const questionIfAny = (sentences: string[]): Question | undefined =>
  sentences.length > 0 ? { sentences } : undefined

interface DialogProps extends Children {
  title: ComponentChildren
  confirm: string
  /** The action cannot be undone, so the focus begins on "Cancel". */
  isDangerous?: boolean
  /** The dialog shows a result, and stays open for that. */
  staysOpen?: boolean
  /** Runs before the action. If it returns a question, the user has to confirm that too. */
  review?: (fields: Fields) => Promise<Question | undefined>
  /** Also runs `review` when the dialog opens. */
  reviewsAtOnce?: boolean
  action?: (fields: Fields) => unknown
  onClose?: () => void
}

/** A button, with the text `opener`, that opens a form in a dialog. */
export function Dialog(props: DialogProps & { opener: string; class?: string }) {
  const [isOpen, setOpen] = useState(false)
  function onClose() {
    setOpen(false)
    props.onClose?.()
  }
  return (
    <>
      <button type="button" class={props.class} onClick={() => setOpen(true)}>
        {props.opener}
      </button>
      {isOpen && <OpenDialog {...props} onClose={onClose} />}
    </>
  )
}

export function OpenDialog({ confirm, isDangerous, staysOpen, ...props }: DialogProps) {
  // A poll must not change what the user is about to confirm.
  const [{ title, review, action }] = useState(props)
  const [dialog, id] = [useRef<HTMLDialogElement>(null), useId()]
  const { submit, error } = useAction()
  const firstReview = useAction()
  const close = () => dialog.current?.close()
  useLayoutEffect(() => dialog.current?.showModal(), [])
  const [question, setQuestion] = useState<Question>()
  const [cancel, edits] = [useRef<HTMLButtonElement>(null), useRef(0)]
  useLayoutEffect(() => question && cancel.current?.focus(), [question])
  /** A question is about the values for which it was asked. */
  function onInput() {
    edits.current++
    setQuestion(undefined)
  }
  /** Returns whether there is nothing to ask. */
  async function ask(fields: Fields): Promise<boolean> {
    const reviewed = ++edits.current
    const asked = await review?.(fields)
    if (edits.current !== reviewed || !dialog.current?.open) return false
    setQuestion(asked)
    return !asked
  }
  useLayoutEffect(() => {
    if (props.reviewsAtOnce) firstReview.run(() => ask(fieldsOf(new FormData())))
  }, [])
  async function proceed(fields: Fields) {
    if (!question && !(await ask(fields))) return
    try {
      await (question?.action ?? action)?.(fields)
    } catch (error) {
      // What the question says can be outdated, so the next attempt asks again.
      if (question?.action) setQuestion(undefined)
      throw error
    }
    if (!staysOpen) close()
  }
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={props.onClose}>
      <form onSubmit={submit(proceed)} onInput={onInput}>
        <h2 id={id}>{title}</h2>
        {props.children}
        {question && (
          <div class="losses" id={`${id}-question`}>
            {question.sentences.map((sentence, index) => (
              <div key={index}>{sentence}</div>
            ))}
          </div>
        )}
        <Alert text={error ?? (question ? undefined : firstReview.error)} />
        <div class="row">
          <button type="submit" class={isDangerous || question ? "danger" : "main"}>
            {question?.confirm ?? confirm}
          </button>
          <button
            type="button"
            ref={cancel}
            aria-describedby={question && `${id}-question`}
            autofocus={isDangerous}
            onClick={close}
          >
            {staysOpen ? "Done" : "Cancel"}
          </button>
        </div>
      </form>
    </dialog>
  )
}

interface TextFieldProps {
  label: string
  name: string
  hint?: string
  initial?: string
  isOptional?: boolean
}

export function TextField({ label, name, hint, initial, isOptional }: TextFieldProps) {
  const [id, [defaultValue]] = [useId(), useState(initial)]
  const props = { id, name, defaultValue, required: !isOptional }
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input {...props} autocomplete="off" aria-describedby={hint && `${id}-hint`} />
      {hint && (
        <span class="soft" id={`${id}-hint`}>
          {hint}
        </span>
      )}
    </div>
  )
}

interface SelectFieldProps {
  label: string
  name: string
  /** Texts with their values. The first one is selected. */
  options: Record<string, string | number>
}

export function SelectField({ label, name, options }: SelectFieldProps) {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} name={name}>
        {Object.entries(options).map(([text, value]) => (
          <option value={value}>{text}</option>
        ))}
      </select>
    </div>
  )
}

interface ChoiceProps<T> {
  label: string
  options: Record<string, T>
  value: T
  onChange: (value: T) => void
}

export function Choice<T>({ label, options, value, onChange }: ChoiceProps<T>) {
  const name = useId()
  return (
    <span class="choice" role="radiogroup" aria-label={label}>
      {Object.entries(options).map(([text, option]) => (
        <label key={text}>
          <input
            type="radio"
            name={name}
            checked={option === value}
            onChange={() => onChange(option)}
          />
          {text}
        </label>
      ))}
    </span>
  )
}
