"""The gzipped size of the code that a page loads if it only appends and follows."""

import gzip
import json
import tempfile
from pathlib import Path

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
    with tempfile.TemporaryDirectory() as out:
        flags = ["--bundle", "--minify", "--format=esm", "--splitting", "--log-level=error"]
        run_to_end([str(ESBUILD), *flags, f"--outdir={out}", f"--metafile={out}/m"], page, folder)
        outputs = json.loads(Path(out, "m").read_text())["outputs"]
        (entry,) = (name for name, it in outputs.items() if it.get("entryPoint") == "<stdin>")
        # Today's package makes one file. An earlier release also has chunks that load later.
        imports = outputs[entry]["imports"]
        names = [entry, *(it["path"] for it in imports if it["kind"] == "import-statement")]
        files = (Path(out, Path(name).name) for name in names)
        return {"bytes": sum(len(gzip.compress(file.read_bytes())) for file in files)}
