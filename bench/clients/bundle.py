"""The gzipped size of a browser bundle that only appends and follows."""

import gzip

from .sides import Side
from .timing import Figures, run_to_end
from .workers import HERE, install_typescript

OURS = b"""
import { Headwater } from "headwater-client"
const stream = new Headwater(location.origin).stream("/demo/chat")
await stream.append([{ text: "Hello" }])
for await (const { messages } of stream.follow()) console.log(messages)
"""
RIVAL = b"""
import { DurableStream } from "@durable-streams/client"
const url = `${location.origin}/demo/chat`
const stream = new DurableStream({ url, contentType: "application/json" })
await stream.append(JSON.stringify({ text: "Hello" }))
const response = await stream.stream()
response.subscribeJson(({ items }) => console.log(items))
"""
ESBUILD = HERE / "typescript/node_modules/.bin/esbuild"


def measure(side: Side) -> Figures:
    checkout = side.stack.checkouts[side.name]
    install_typescript(checkout)
    is_rival = side.name == "rival"
    page, folder = (RIVAL, HERE / "typescript") if is_rival else (OURS, checkout / "sdk/typescript")
    bundle = run_to_end([str(ESBUILD), "--bundle", "--minify", "--format=esm"], page, folder)
    return {"bytes": len(gzip.compress(bundle))}
