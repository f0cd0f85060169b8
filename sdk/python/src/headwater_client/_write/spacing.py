"""The pause between two append requests of a bucket, in which appends collect."""

# So many requests start without a pause.
IMMEDIATE_REQUESTS = 2
# Further ones must not wait for a response, or they would miss the next commit of a cluster.
MIN_SECONDS = 0.005
MAX_SECONDS = 0.01
# Requests are expensive in Python. A client with many open appends is faster with fewer of them.
SECONDS_PER_APPEND = 0.00008
# So many open requests mean that the server has stalled. Each further one takes the next pause.
# The open requests may be lost, so the last pause ends too.
STALLED_REQUESTS = 24
STALLED_SECONDS = (0.25, 0.5, 1, 2, 4, 8, 10)


def spacing_seconds(in_flight: int, appends: int) -> float:
    """The pause behind `in_flight` requests, which have so many `appends` together."""
    if in_flight < IMMEDIATE_REQUESTS:
        return 0
    if in_flight < STALLED_REQUESTS:
        return min(MIN_SECONDS + SECONDS_PER_APPEND * appends, MAX_SECONDS)
    return STALLED_SECONDS[min(in_flight - STALLED_REQUESTS, len(STALLED_SECONDS) - 1)]
