"""`Bucket.follow`, which yields the new messages of many streams."""
