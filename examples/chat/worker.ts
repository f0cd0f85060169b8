// The backend: writes an answer into each empty stream `answer-…`.

import { type AnswerEvent, finishInterrupted, Headwater, writeAnswer } from "headwater-client"
import { standInModel } from "./model"

const bucket = new Headwater(process.env.STREAM_URL ?? "http://127.0.0.1:4437").bucket("demo")

async function answer(id: string) {
  const stream = bucket.stream<AnswerEvent>(id).withIncarnation()
  const { question } = await stream.attrs()
  console.log(id, await writeAnswer(stream, standInModel(String(question))))
}

await finishInterrupted(bucket, "answer-")
console.log("waiting for questions")
for await (const { streams } of bucket.changes({ prefix: "answer-" })) {
  for (const { id, offset } of streams) {
    if (Number(offset) === 0) answer(id).catch(console.error)
  }
}
