"""A network namespace that stands for another machine, whose packets can be dropped."""

import itertools
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass

_NUMBERS = itertools.count()


@dataclass(frozen=True)
class Link:
    """A pair of virtual interfaces between the benchmark's namespace and a machine."""

    name: str
    own_address: str
    machine_address: str


class Machine:
    """Its link `front` leads to the clients and the store, and `peers` to the other nodes."""

    def __init__(self, stack: ExitStack) -> None:
        # The namespace lasts until the input of this process ends.
        command, pipe = ["unshare", "--net", "sh", "-c", "echo; exec cat"], subprocess.PIPE
        holder = stack.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe))
        assert holder.stdout and holder.stdout.readline(), "cannot create a network namespace"
        self._pid = holder.pid
        #: In front of a command, this runs it on the machine.
        self.enter = ("nsenter", f"--net=/proc/{holder.pid}/ns/net")
        self.front, self.peers = self._add_link(), self._add_link()

    def drop_packets(self, *links: Link) -> None:
        """Drops all packets on `links` from now on, and none on the other one."""
        rules = [f"-A INPUT -i {it.name} -j DROP\n-A OUTPUT -o {it.name} -j DROP\n" for it in links]
        table = f"*filter\n{''.join(rules)}COMMIT\n"
        subprocess.run([*self.enter, "iptables-restore"], input=table, text=True, check=True)

    def _add_link(self) -> Link:
        number = next(_NUMBERS)
        network = f"10.{number // 256}.{number % 256}"
        link = Link(f"link{number}", f"{network}.1", f"{network}.2")

        def set_up(address: str) -> str:
            return f"address add {address}/24 dev {link.name}\nlink set {link.name} up\n"

        pair = f"link add name {link.name} type veth peer name {link.name} netns {self._pid}\n"
        for enter, commands in [
            ((), pair + set_up(link.own_address)),
            (self.enter, set_up(link.machine_address)),
        ]:
            subprocess.run([*enter, "ip", "-batch", "-"], input=commands, text=True, check=True)
        return link
