export { stateProtocolRows } from "./state-protocol/rows.js"
export { snapshotFetch } from "./state-protocol/snapshot-fetch.js"
