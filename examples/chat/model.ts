import { setTimeout } from "node:timers/promises"

/** A stand-in for a language model: it sends a fixed text. Replace it by your model's tokens. */
export async function* standInModel(question: string) {
  const text = `You asked “${question}”. This is a stand-in, not a language model. Each word is
    on disk before you see it. Reload the page, open a second tab, or kill the server and start it
    again: the answer continues, and no word is lost or repeated. Press Stop to end it early.`
  for (const word of text.split(/\s+/)) yield await setTimeout(100, `${word} `)
}
