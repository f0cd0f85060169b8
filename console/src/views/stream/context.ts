import type { Action } from "../../api/permissions"
import type { StreamInfo } from "../../api/types"
import type { Extent } from "./extent"
import type { Reader } from "./reader"
import type { Source } from "./source"

/** What the parts of the stream's view get. */
export interface StreamProps {
  info: StreamInfo
  extent: Extent
  source: Source
  reader: Reader
  /** Whether the credential may do this to the stream. */
  may: (action: Action) => boolean
}
