import { render } from "preact"
import { App } from "./app"
import { keepFocus } from "./ui/focus"
import { ignoreRepeats } from "./ui/repeats"
import "./styles/base.css"
import "./styles/frame.css"
import "./styles/overview.css"
import "./styles/timeline.css"
import "./styles/stream.css"
import "./styles/subscription.css"
import "./styles/narrow.css"

// A browser would resolve the icon's relative address again for each view.
const icon = document.querySelector<HTMLLinkElement>("link[rel=icon]")
icon?.setAttribute("href", icon.href)

ignoreRepeats()
keepFocus()
render(<App />, document.body)
