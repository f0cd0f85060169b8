import { render } from "preact"
import { App } from "./app"
import { ignoreRepeats } from "./ui/repeats"
import "./styles/base.css"
import "./styles/frame.css"
import "./styles/overview.css"
import "./styles/timeline.css"
import "./styles/stream.css"
import "./styles/narrow.css"

ignoreRepeats()
render(<App />, document.body)
