"""The socket on which systemd gets the notifications of a unit with `Type=notify`."""

import socket

GUARD_SECONDS = 120


class NotifySocket(socket.socket):
    """`name` is a path, or an abstract name after `@`."""

    def __init__(self, name: str) -> None:
        super().__init__(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.bind("\0" + name[1:] if name.startswith("@") else name)
        self.settimeout(GUARD_SECONDS)
        self.environment = {"NOTIFY_SOCKET": name}

    def until(self, wanted: str) -> list[str]:
        """The names of the variables that arrive, up to the message with `wanted`."""
        names: list[str] = []
        # A server that is starting sends a message each second.
        for _ in range(GUARD_SECONDS):
            names += [line.partition("=")[0] for line in self.recv(4096).decode().splitlines()]
            if wanted in names:
                return names
        raise AssertionError(f"no {wanted} in {names}")
