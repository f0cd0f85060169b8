// Runs in the browser, with a token that can only read.

import { Headwater } from "headwater-client"
import { StrictMode } from "react"
import { hydrateRoot } from "react-dom/client"
import { App } from "./app"

const root = document.getElementById("root") as HTMLElement
const { server, token, start } = JSON.parse(root.dataset.page ?? "")
const headwater = new Headwater(server, token)

addEventListener("beforeunload", (event) => {
  if (headwater.unsent > 0) event.preventDefault()
})

hydrateRoot(
  root,
  <StrictMode>
    <App headwater={headwater} start={start} />
  </StrictMode>,
)
