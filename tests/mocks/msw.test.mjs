import { HttpResponse, http } from "msw"
import { setupServer } from "msw/node"
import { ORIGIN, testEachStub } from "./stubs.mjs"

const server = setupServer()
server.listen({ onUnhandledRequest: "error" })

testEachStub("msw", (method, path, { body, ...head }) =>
  server.resetHandlers(http[method](ORIGIN + path, () => new HttpResponse(body, head))),
)
