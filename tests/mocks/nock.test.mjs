import nock from "nock"
import { ORIGIN, testEachStub } from "./stubs.mjs"

nock.disableNetConnect()

testEachStub("nock", (method, path, { status, body, headers }) =>
  nock(ORIGIN)[method](path).query(true).reply(status, body, headers),
)
