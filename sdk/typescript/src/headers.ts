/** The headers of the Durable Streams protocol that several files use. */

export const PRODUCER_EPOCH_HEADER = "Producer-Epoch"
export const PRODUCER_ID_HEADER = "Producer-Id"
export const PRODUCER_SEQ_HEADER = "Producer-Seq"
export const STREAM_CLOSED_HEADER = "Stream-Closed"
export const STREAM_CURSOR_HEADER = "Stream-Cursor"
export const STREAM_OFFSET_HEADER = "Stream-Next-Offset"
export const STREAM_TTL_HEADER = "Stream-TTL"
export const STREAM_UP_TO_DATE_HEADER = "Stream-Up-To-Date"
