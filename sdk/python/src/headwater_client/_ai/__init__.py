"""The stored chats of `headwater_client.ai`."""
