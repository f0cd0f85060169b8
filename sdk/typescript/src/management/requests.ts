export { formOf } from "../http/forms.js"
export { toResponse } from "../http/to-response.js"
export { createKey, listKeys, revokeKey } from "./keys.js"
export { createLink } from "./links.js"
export { followChanges, listStreams } from "./listings.js"
export {
  createSubscription,
  listCursors,
  listSubscriptions,
  subscriptionInfo,
} from "./subscriptions.js"
